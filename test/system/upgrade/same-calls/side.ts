/** One side of the comparison: two nodes of one executable, with the samples deployed. */
import { cpSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Fnd } from '../../../e2e/fnd.ts'
import { freePort, reservePeerPort } from '../../../launcher.ts'
import { until } from '../../../until.ts'
import { condaBinDir } from '../../conda.ts'
import { type Call, isBodyUnseen, schedules } from './calls.ts'
import { exchange, fieldOf, type Received } from './exchange.ts'
import type { Sample } from './samples.ts'

export const timeoutS = 77
const proxyAddress = '127.0.0.2'

/** What a handler reports. The other fields depend on its form. */
export interface Seen {
  readonly kind: string
  readonly runtime: string
  /** Set by a handler that does not wait for its report, which may thus arrive late. */
  readonly orderId?: number
  /** Set by a Lambda handler that writes to a stream. */
  readonly streams?: true
  readonly method?: string
  readonly url?: string
  readonly callId?: string
  readonly deadline?: string
}

export interface Outcome {
  readonly callId: string | undefined
  /** A report for each time that the handler ran. */
  readonly seen: readonly Seen[]
  /** Undefined for a schedule. */
  readonly response: Received | undefined
  /** The state and the response of a queued call. */
  readonly stored: { readonly state: unknown; readonly response: Received } | undefined
}

interface Running {
  readonly call: Call
  readonly seen: Seen[]
  readonly begun: Promise<unknown>
}

/** Lets a stream continue when its caller has the start, or after a pause if none can get it. */
function untilBegun({ call, begun }: Running): Promise<unknown> {
  if (!isBodyUnseen(call)) return begun
  return Promise.race([begun, Bun.sleep(call.mode === 'detached' ? 20 : 500)])
}

export class Side implements AsyncDisposable {
  readonly #program: string
  readonly #stack = new AsyncDisposableStack()
  readonly #running = new Map<string, Running>()
  readonly #fns = new Map<string, { id: string; app_id: string; image: string }>()
  readonly #observer = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    idleTimeout: 0,
    fetch: request => this.#observe(request),
  })
  /** Runs every call, and trusts the proxy. */
  #home!: Fnd
  /** Is drained, so that it forwards every call. It has the default settings. */
  #front!: Fnd

  constructor(program: string) {
    this.#program = program
    this.#stack.defer(() => this.#observer.stop(true))
  }

  async start(samples: readonly Sample[], runtime: string): Promise<void> {
    const peerAddress = `127.0.0.1:${await freePort()}`
    const isNode = runtime === 'node'
    const path = isNode && { PATH: `${await condaBinDir('nodejs')}:${process.env.PATH}` }
    const shared = { FND_SPARE_WORKERS: '0', ...path }
    this.#home = await this.#startNode({
      ...shared,
      FND_NAME: 'home',
      FND_PEER_LISTEN: peerAddress,
      FND_TRUSTED_PROXIES: proxyAddress,
      FND_PROXY_HEADERS:
        'X-Forwarded-For, X-Forwarded-Proto, X-Forwarded-Host, Fn-Http-Request-Url',
    })
    await this.#deploy(samples, isNode ? ['--runtime', 'node'] : [])
    const token = (await this.#cli('join-tokens', 'create')).trim()
    const joining = { FND_NAME: 'front', FND_JOIN: peerAddress, FND_JOIN_TOKEN: token }
    this.#front = await this.#startNode({ ...shared, ...joining, ...(await reservePeerPort()) })
    await this.#cli('nodes', 'drain', 'front')
    await until(async () => {
      const response = await fetch(`${this.#front.url}/t/same/exact/${samples[0]?.name}`)
      await response.arrayBuffer()
      return /\bway;/.test(response.headers.get('server-timing') ?? '')
    }, 'the drained node forwards a call')
  }

  async #startNode(env: Record<string, string>): Promise<Fnd> {
    const node = this.#stack.use(new Fnd(env))
    await node.start(this.#program)
    return node
  }

  async #cli(...words: string[]): Promise<string> {
    const { url, token } = this.#home
    const command = [this.#program, ...words, '--url', url, '--token', token]
    const { code, stdout, stderr } = await this.#home.runBeside(command)
    if (code !== 0) throw new Error(`${this.#program} ${words.join(' ')}: ${stdout}${stderr}`)
    return stdout
  }

  async #deploy(samples: readonly Sample[], flags: readonly string[]): Promise<void> {
    const dir = join(this.#home.dir, 'project')
    const probe = join(dir, 'node_modules/probe')
    cpSync(join(import.meta.dir, 'fixtures'), probe, { recursive: true })
    writeFileSync(join(probe, 'package.json'), '{"type":"module","exports":"./probe.js"}')
    writeFileSync(join(dir, 'package.json'), '{"type":"module"}')
    const settings = {
      timeout: timeoutS,
      async_timeout: timeoutS,
      memory: 256,
      max_instances: 1,
      attempts: 2,
      retry_delay: '1ms',
      schedules,
    }
    const functions: Record<string, object> = {}
    for (const { name, source } of samples) {
      writeFileSync(join(dir, `${name}.js`), `import 'probe'\n${source}\n`)
      functions[name] = { code: `${name}.js`, path: `/${name}`, ...settings }
    }
    const config = { OBSERVER: this.#observer.url.origin }
    const project = Bun.YAML.stringify({ name: 'same', config, functions }, null, 2)
    writeFileSync(join(dir, 'app.yaml'), project)
    await this.#cli('deploy', dir, ...flags)
    const appId = await this.#home.appId('same')
    const { items } = await this.#home.api('GET', `/v2/fns?app_id=${appId}&per_page=100`)
    for (const fn of items) {
      this.#fns.set(fn.name, fn)
      await this.#addTriggers(fn.name)
    }
  }

  async #addTriggers(name: string): Promise<void> {
    const { id, app_id } = this.#fn(name)
    const triggers = [
      [`/exact/${name}`],
      [`/prefix/${name}/*`],
      [`/parameters/${name}/:id`],
      [`/parameters/${name}/:id/below/*`],
      [`/host/${name}/*`, `${name}.example`],
      [`/host-prefix/${name}/*`, `api.${name}.example/api/*`],
    ]
    for (const [at, [source, host]] of triggers.entries()) {
      const annotations = host === undefined ? {} : { 'fnd.io/host': host }
      const trigger = { app_id, fn_id: id, name: `t${at}`, type: 'http', source, annotations }
      await this.#home.api('POST', '/v2/triggers', trigger)
    }
  }

  #fn(name: string) {
    const fn = this.#fns.get(name)
    if (fn === undefined) throw new Error(`${name} is not deployed`)
    return fn
  }

  /** What the deploy has detected: the manifest's `takes`, and the default trigger. */
  async formOf(name: string): Promise<{ takes: string | undefined; hasRoutes: boolean }> {
    const { id, app_id, image } = this.#fn(name)
    const { items } = await this.#home.api('GET', `/v2/triggers?app_id=${app_id}&fn_id=${id}`)
    const hasRoutes = items.some(({ source }: { source: string }) => source === `/${name}/*`)
    const url = `${this.#home.url}/fnd/v1/bundles/${image.replace('bundle:', '')}`
    const response = await fetch(url, { headers: { authorization: `Bearer ${this.#home.token}` } })
    return { takes: /"takes": ?"([\w-]+)"/.exec(await response.text())?.[1], hasRoutes }
  }

  async keepPrefix(name: string): Promise<void> {
    const path = `/v2/fns/${this.#fn(name).id}`
    await this.#home.api('PUT', path, { annotations: { 'fnd.io/keep-prefix': true } })
    const isKnown = async () =>
      (await this.#front.api('GET', path)).annotations['fnd.io/keep-prefix']
    await until(isKnown, 'both nodes keep the prefix')
  }

  /** The texts that differ between the sides for a reason, and a name for each. */
  variablesOf(name: string): [text: string, name: string][] {
    const { id, app_id } = this.#fn(name)
    return [
      [id, '<function id>'],
      [app_id, '<app id>'],
      [`127.0.0.1:${this.#home.port}`, '<home>'],
      [`127.0.0.1:${this.#front.port}`, '<front>'],
    ]
  }

  async #observe(request: Request): Promise<Response> {
    const [, event, name = ''] = new URL(request.url).pathname.split('/')
    const running = this.#running.get(name)
    if (event === 'begun') await (running && untilBegun(running))
    else {
      const seen = (await request.json()) as Seen
      if (seen.orderId === undefined || seen.orderId === running?.call.order.id)
        running?.seen.push(seen)
    }
    return Response.json(running?.call.order ?? { result: 'null', status: 200, headers: [] })
  }

  /** A function takes one call at a time, because reports are matched by its name. */
  async run(name: string, call: Call): Promise<Outcome> {
    const begun = Promise.withResolvers<void>()
    const seen: Seen[] = []
    this.#running.set(name, { call, seen, begun: begun.promise })
    const { id } = this.#fn(name)
    if (call.way === 'schedule') {
      const path = `/fnd/v1/fns/${id}/schedules/${call.target}/run`
      const { call_id: callId } = await this.#home.api('POST', path)
      return { callId, seen, response: undefined, stored: await this.#storedOf(callId) }
    }
    const { port } = call.via === 'peer' ? this.#front : this.#home
    const address = call.via === 'proxy' ? { port, localAddress: proxyAddress } : { port }
    // A visitor's call by id or to the queue reaches less than it did in 0.8.0.
    const needsToken = call.way.startsWith('invoke') || call.mode === 'detached'
    const token = needsToken ? [['Fnd-Invoke-Key', this.#home.token] as const] : []
    const headers = [...call.headers, ...token]
    const request = { ...call, headers, target: call.target.replace('FN_ID', id) }
    const response = await exchange(address, request, begun.resolve)
    begun.resolve()
    const callId = fieldOf(response.lines, 'fn-call-id')
    const isQueued = call.mode === 'detached' && response.statusLine.includes(' 202 ')
    const stored = isQueued ? await this.#storedOf(callId) : undefined
    return { callId, seen, response, stored }
  }

  async #storedOf(callId: string | undefined): Promise<Outcome['stored']> {
    const path = `/fnd/v1/calls/${callId}`
    const { state, attempts } = await this.#home.api('GET', `${path}?wait=30`)
    const headers = [
      ['Host', 'localhost'],
      ['Authorization', `Bearer ${this.#home.token}`],
    ] as const
    const get = { method: 'GET', version: '1.1', body: 'empty', framing: 'none' } as const
    const { port } = this.#home
    const response = await exchange({ port }, { ...get, target: `${path}/response`, headers })
    return { state: { state, attempts }, response }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#stack.disposeAsync()
  }
}
