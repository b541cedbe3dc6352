/** Sends the requests of health checks, addressed as a visitor's would be. */

import { Client, type ListenTarget } from '../../http/client/client.ts'
import type { Site } from '../driver.ts'
import { type Origin, visitorHeadersOf } from '../specs/visitor.ts'

export interface ProbeResult extends Origin {
  readonly status: number
}

export class Probe {
  readonly #healthPath: string | undefined
  readonly #site: () => Site
  #accepted: Origin | undefined

  constructor(healthPath: string | undefined, site = (): Site => ({ scheme: 'http', hosts: [] })) {
    this.#healthPath = healthPath
    this.#site = site
  }

  /** Without a health path, any response passes. */
  passes(result: ProbeResult | undefined): boolean {
    return result !== undefined && (this.#healthPath === undefined || result.status < 300)
  }

  /**
   * Tries the origins one by one. Undefined if there is no response in time. If the service refuses
   * all origins, returns the result of the first.
   */
  async send(target: ListenTarget, timeoutMs: number, signal?: AbortSignal) {
    const deadlineMs = performance.now() + timeoutMs
    let first: ProbeResult | undefined
    for (const origin of this.#origins()) {
      const head = headOf(this.#healthPath ?? '/', origin)
      const status = await statusOf(target, head, deadlineMs - performance.now(), signal)
      if (status === undefined) break
      const result = { ...origin, status }
      if (this.passes(result)) this.#accepted = origin
      if (this.passes(result) || status >= 500) return result
      first ??= result
    }
    return first
  }

  /**
   * Requests a page that does not exist, which a server can refuse without its database. Undefined
   * if there is no response in time.
   */
  statusOfUnknownPage(target: ListenTarget, timeoutMs: number): Promise<number | undefined> {
    const [origin = { scheme: 'http', host: 'localhost' }] = this.#origins()
    return statusOf(target, headOf('/fnd-liveness-check', origin), timeoutMs)
  }

  /** A proxy in front may add HTTPS, and a service may allow its checks only on `localhost`. */
  #origins(): Origin[] {
    const site = this.#site()
    const all = [...new Set([...site.hosts, 'localhost'])].flatMap(host =>
      [...new Set([site.scheme, 'https', 'http'])].map(scheme => ({ scheme, host })),
    )
    const isAccepted = (one: Origin) => Number(Bun.deepEquals(one, this.#accepted))
    return all.sort((a, b) => isAccepted(b) - isAccepted(a))
  }
}

export function describeOrigin({ scheme, host }: Origin): string {
  return `Host: ${host}, X-Forwarded-Proto: ${scheme}`
}

function headOf(path: string, origin: Origin): string {
  const lines = visitorHeadersOf(origin).map(([name, value]) => `${name}: ${value}\r\n`)
  return `GET ${path} HTTP/1.1\r\n${lines.join('')}user-agent: fnd-check\r\naccept: */*\r\n`
}

async function statusOf(
  target: ListenTarget,
  head: string,
  timeoutMs: number,
  signal?: AbortSignal,
) {
  const client = new Client(target, { headBytesMax: 64 * 1024, bodyBytesMax: 0 })
  const { promise, resolve } = Promise.withResolvers<number | undefined>()
  const giveUp = () => resolve(undefined)
  const timer = setTimeout(giveUp, Math.max(0, timeoutMs))
  signal?.addEventListener('abort', giveUp)
  client.exchange(
    head,
    { body: null, method: 'GET' },
    { onResponse: ({ status }) => resolve(status), onExchangeFinished: giveUp },
  )
  const status = await promise
  clearTimeout(timer)
  signal?.removeEventListener('abort', giveUp)
  client.close()
  return status
}
