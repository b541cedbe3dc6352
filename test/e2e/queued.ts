/**
 * Queue test helpers: a function that its request body controls, and a server that records each of
 * its attempts.
 */
import { expect } from 'bun:test'
import type { WireCall } from '../../src/wire/calls.ts'
import { until } from '../until.ts'
import type { Deployed, Fnd, FnFields } from './fnd.ts'

const source = `export default {
  async fetch(request, _env, ctx) {
    const body = await request.text()
    const headers = Object.fromEntries(request.headers)
    const tell = event => fetch(process.env.OBSERVER + '/' + event, {
      method: 'POST', body: JSON.stringify({ headers, body: body.slice(0, 200) })
    })
    request.signal.onabort = () => ctx.waitUntil(tell('left'))
    const order = body.startsWith('{') ? JSON.parse(body) : {}
    await tell(order.hold ? 'held' : 'began')
    await Bun.sleep(order.sleep ?? 0)
    const status = order.statuses?.[headers['fnd-attempt'] - 1] ?? 200
    if (status === 'exit') process.exit(1)
    return new Response(body.repeat(order.repeat ?? 1), { status, headers: order.headers })
  }
}`

export interface ObservedEvent {
  readonly event: string
  readonly headers: Record<string, string>
  readonly body: string
}

export class Observer implements Disposable {
  readonly events: ObservedEvent[] = []
  /** The statuses of the next responses of `/hook`. */
  readonly hookStatuses: number[] = []
  readonly #held = new Map<string, () => void>()
  readonly #server = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    idleTimeout: 0,
    fetch: request => this.#record(request),
  })
  readonly host = `127.0.0.1:${this.#server.port}`
  readonly hook = `http://${this.host}/hook`

  async #record(request: Request): Promise<Response> {
    const event = new URL(request.url).pathname.slice(1)
    if (event === 'hook') {
      this.events.push({
        event,
        headers: Object.fromEntries(request.headers),
        body: await request.text(),
      })
      return new Response(null, { status: this.hookStatuses.shift() ?? 200 })
    }
    const observed = { ...((await request.json()) as ObservedEvent), event }
    this.events.push(observed)
    const id = observed.headers['fn-call-id'] ?? ''
    if (event === 'held') await new Promise<void>(resolve => this.#held.set(id, resolve))
    return new Response()
  }

  of(value: string, header = 'fn-call-id'): ObservedEvent[] {
    return this.events.filter(({ headers }) => headers[header] === value)
  }

  async waitForEvents(count: number, value: string, header?: string): Promise<ObservedEvent[]> {
    await until(
      () => this.of(value, header).length >= count,
      `event ${count} of ${value} arrives`,
      40_000,
    )
    return this.of(value, header)
  }

  release(id: string): void {
    this.#held.get(id)?.()
  }

  deploy(fnd: Fnd, name: string, settings: object = {}, fields: FnFields = {}): Promise<Deployed> {
    const config = { OBSERVER: `http://${this.host}` }
    return fnd.deploy(
      name,
      { source },
      {
        config,
        settings: { concurrency: 100, 'retry-delay': '20ms', ...settings },
        timeout: 120,
        ...fields,
      },
    )
  }

  [Symbol.dispose](): void {
    void this.#server.stop(true)
  }
}

export function detach(
  url: string,
  instructions: object | string = '',
  headers = {},
): Promise<Response> {
  const body = typeof instructions === 'string' ? instructions : JSON.stringify(instructions)
  return fetch(url, { method: 'POST', body, headers: { 'fn-invoke-type': 'detached', ...headers } })
}

export async function enqueue(...args: Parameters<typeof detach>) {
  const response = await detach(...args)
  const body = (await response.json()) as { call_id: string; acked_by: string[] }
  expect({ status: response.status, body }).toMatchObject({ status: 202 })
  return { id: body.call_id, body, location: response.headers.get('location') ?? '' }
}

export function stateOf(fnd: Fnd, { id }: { id: string }, waitS = 0): Promise<WireCall> {
  return fnd.api('GET', `/fnd/v1/calls/${id}?wait=${waitS}`)
}

export const waitForResult = (fnd: Fnd, call: { id: string }) => stateOf(fnd, call, 40)
