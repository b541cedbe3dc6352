import { CliError } from '../base/cli-error.ts'
import { parseExact, stringifyExact, tryParseJson } from '../base/parse/json-text.ts'
import { readJsonLines } from '../base/streams/json-lines.ts'
import { systemClock } from '../base/time/clock.ts'
import { pollUntil } from '../base/time/wait.ts'
import type { ClientConfig } from '../config/config.ts'
import {
  clusterVersionHeader,
  commitHeader,
  damageHeader,
  deployAgeHeader,
  deployIdHeader,
  tokenPrefix,
} from '../model/access.ts'
import { floor } from '../model/floor.ts'
import {
  confirmRestartsPreference,
  type Notice,
  noticesHeader,
  noticesPreference,
  waitedHeader,
} from '../model/warnings/notices.ts'
import {
  type InputArguments,
  type ItemOf,
  type QueryOf,
  type RouteInput,
  type RouteTarget,
  targetOf,
} from '../wire/client.ts'
import type { LineOf, ResultOf, RouteKey } from '../wire/routes.ts'
import {
  notFndError,
  probePath,
  tooOldError,
  versionOfProbe,
  versionShownBy,
} from './connection/provenance.ts'
import { noServerError, serverError } from './connection/server-errors.ts'
import { fetchWithToken, maySendToken } from './connection/token-fetch.ts'
import { tlsFailure, tlsOptions } from './connection/trust.ts'
import type { LocalServers } from './machine.ts'

export interface Request {
  readonly method?: string
  readonly body?: Bun.BodyInit | undefined
  readonly headers?: Headers | Record<string, string>
  readonly signal?: AbortSignal | undefined
  /** A call of a function. It omits the admin token, and any response is accepted. */
  readonly isPublic?: boolean
}

/** The response of a route. Its body has the route's type only if the status is a success. */
export interface RouteResponse<Key extends RouteKey> extends Response {
  readonly json: () => Promise<ResultOf<Key>>
  readonly lines: (chunks?: AsyncIterable<Uint8Array>) => AsyncGenerator<LineOf<Key>, undefined>
}

interface OpenOptions extends Pick<Request, 'signal' | 'headers'> {
  /** A body that is sent as it is. */
  readonly bytes?: Bun.BodyInit | undefined
}

/** The routes that may replace or stop instances. `changes.ts` sends them, and waits for that. */
export type RolloutRoute = Extract<
  RouteKey,
  | `PUT /v2/${'apps' | 'fns'}/${string}`
  | 'POST /v2/fns'
  | `POST /fnd/v1/${'deploys' | 'projects' | 'apps/:app_id/rollback'}`
  | `${'PUT' | 'POST' | 'DELETE'} ${string}/${'secrets' | 'traffic' | 'restart' | 'stop' | 'start'}`
  | `${'PUT' | 'POST' | 'DELETE'} ${string}/redis${'' | '/rotate' | '/flush'}`
>

/** A notice in a header has no code. */
export interface ReceivedNotice {
  readonly code?: string
  readonly message: string
}

/** What the client reports to the user, besides results and errors. */
export interface ClientEvents {
  /** The first request that may change something is about to go to this context. */
  changing(context: string): void
  /** A read was served from the node's local state, for this reason. */
  stale(reason: string): void
  /** The response lacks the data of the nodes with these ids, which were unreachable. */
  missing(nodes: string): void
  /** The server has damaged rows, which its lists leave out. */
  damaged(): void
  /** A warning or a note about a change. */
  notice?(notice: ReceivedNotice): void
  /** If set, a change that would discard a database is made only after this has resolved. */
  discarding?(warnings: readonly string[]): Promise<void>
  /** The same for a change that would restart a database. It needs `discarding`. */
  restarting?(notes: readonly string[]): Promise<void>
}

/** A new server of fnd 0.9.0 shows an old version for a moment after its start. */
const raiseMsMax = 1000
const raisePollMs = 100

const movingPaths = /^\/fnd\/v1\/(?:nodes\/\d|leave|volumes\/.*\/move$)/

/** An HTTP client for one server. It sends the token, and turns failures into `CliError`. */
export class FndClient {
  readonly url: string
  /** Where functions are called. An admin listener names another address in its responses. */
  callsUrl: string
  /** The git commit that the following changes come from. */
  commit: string | undefined
  /** When the deploy began that the following changes belong to, by `performance.now()`. */
  deployStartedMs: number | undefined
  /** The id of the deploy lock under which the following changes are made. */
  deployId: string | undefined
  readonly #config: ClientConfig
  readonly #events: ClientEvents | undefined
  readonly #servers: LocalServers | undefined
  readonly #token: string | undefined
  /** The name of the context, until it has been announced. */
  #unannounced: string | undefined
  /** The server's cluster version, once it is known to be fnd. */
  #version: number | undefined

  constructor(given: ClientConfig, servers?: LocalServers, events?: ClientEvents) {
    const { context, ...located } = servers?.locate(given) ?? given
    // A given URL keeps the token of a server on this machine, which may allow more.
    const isUnused = context === undefined || (context.isImplied && located.token !== undefined)
    this.#config = isUnused ? located : { ...located, context }
    this.url = located.url
    this.callsUrl = located.url
    this.#servers = servers
    this.#events = events
    this.#token = located.token ?? context?.token
    this.#unannounced = this.#config.context?.name
  }

  /** Undefined for the admin token. */
  get accessToken(): string | undefined {
    return this.#token?.startsWith(tokenPrefix) ? this.#token : undefined
  }

  /** Any kind of token. */
  get token(): string | undefined {
    return this.#token
  }

  /** The token in use, unless it is an access token. */
  get adminToken(): string | undefined {
    return this.accessToken === undefined ? this.#token : undefined
  }

  /** As the last response has shown it; 0 before the first. */
  get clusterVersion(): number {
    return this.#version ?? 0
  }

  /** Returns a client for the same server. */
  withToken(token: string): FndClient {
    return new FndClient({ ...this.#config, token }, this.#servers)
  }

  /** `target` is a path or a full URL. */
  maySendTokenTo(target: string): boolean {
    return maySendToken(new URL(target, this.url).href, this.#config)
  }

  get stateDir(): string {
    return this.#config.stateDir
  }

  /**
   * Returns the raw response, whatever its status. `target` is a path or a full URL. Throws
   * `CliError` if something other than fnd reports a success, or that an object is missing.
   */
  async send(target: string, request: Request = {}): Promise<Response> {
    if (request.isPublic === true) return await this.#fetch(target, request)
    // A change is checked first, because it may hold a secret or end the server.
    if (isChange(request)) this.#version ??= await this.#identify(request)
    const [response, notices] = await splitNotices(await this.#sendConfirmed(target, request))
    for (const notice of notices) this.#events?.notice?.(notice)
    const shown = versionShownBy(response)
    const isBelieved = response.ok || response.status === 404 || response.headers.has('fn-call-id')
    if (shown === undefined && !isBelieved) return response
    if (shown !== undefined && shown >= floor.commandVersion) this.#version = shown
    else this.#version ??= await this.#identify(request)
    // Some of fnd's own responses have the id of a call too, such as that of a queued one.
    if (!response.headers.has(clusterVersionHeader)) throw notFndError(this.url, response)
    return response
  }

  async #sendConfirmed(target: string, request: Request, mayRestart = false): Promise<Response> {
    // A stream cannot be sent twice, so its command asks beforehand.
    const asksFirst = isChange(request) && !(request.body instanceof ReadableStream)
    if (!asksFirst || this.#events?.discarding === undefined)
      return this.#sendAnnounced(target, request)
    const headers = new Headers(request.headers)
    headers.append('prefer', 'confirm-discards')
    if (!mayRestart && this.#events.restarting) headers.append('prefer', confirmRestartsPreference)
    const first = await this.#sendAnnounced(target, { ...request, headers })
    if (first.status !== 409) return first
    const { code, message } = Object(tryParseJson(await first.clone().text()))
    if (code === 'restarts-database' && !mayRestart) {
      await this.#events.restarting?.(String(message).split('\n'))
      return this.#sendConfirmed(target, request, true)
    }
    if (code !== 'discards-database') return first
    await this.#events.discarding(String(message).split('\n'))
    return this.#sendAnnounced(target, request)
  }

  /** Says for which commands a move or a drain waits, and repeats the request meanwhile. */
  async #sendAnnounced(target: string, request: Request): Promise<Response> {
    if (!isChange(request) || !movingPaths.test(target)) return this.#fetch(target, request)
    const headers = new Headers(request.headers)
    const fromMs = performance.now()
    for (let shown = ''; ;) {
      headers.set(waitedHeader, String(shown ? Math.ceil(performance.now() - fromMs) : 0))
      const response = await this.#fetch(target, { ...request, headers })
      if (response.status !== 409) return response
      const { code, message } = Object(tryParseJson(await response.clone().text()))
      if (code !== 'waits-for-command') return response
      if (message !== shown) this.#events?.notice?.({ message })
      shown = message
    }
  }

  /** Returns the cluster's version. Throws `CliError` unless the server is a recent enough fnd. */
  async #identify(request: Request): Promise<number> {
    let version = 0
    const isSupported = async () => {
      version = await this.#probe(request)
      return version >= floor.commandVersion
    }
    const options = { pollMs: raisePollMs, timeoutMs: raiseMsMax }
    if (!(await pollUntil(systemClock, isSupported, options))) throw tooOldError(this.url)
    return version
  }

  async #probe({ signal }: Request): Promise<number> {
    const response = await this.#fetch(probePath, signal === undefined ? {} : { signal })
    const version = await versionOfProbe(response)
    if (version !== undefined) return version
    const isRefusal = response.status > 400 && response.status !== 404
    if (isRefusal && !response.headers.has('fn-call-id')) throw await this.failure(response)
    throw notFndError(this.url, response)
  }

  async #fetch(target: string, request: Request): Promise<Response> {
    if (this.#config.hasNoServer) throw noServerError(this.#config.dataDir ?? '')
    const headers = new Headers(request.headers)
    if (request.isPublic !== true && this.commit) headers.set(commitHeader, this.commit)
    if (request.isPublic !== true && this.deployId) headers.set(deployIdHeader, this.deployId)
    if (request.isPublic !== true && isChange(request) && this.#events !== undefined) {
      headers.append('prefer', noticesPreference)
    }
    const url = target.startsWith('/') ? `${this.url}${target}` : target
    // A stored token goes only to the URL that it was stored for.
    const token = url.startsWith(`${this.url}/`) ? this.#token : this.#config.token
    if (request.isPublic !== true && token !== undefined) {
      headers.set('authorization', `Bearer ${token}`)
    }
    if (this.#unannounced !== undefined && isChange(request)) {
      this.#events?.changing(this.#unannounced)
      this.#unannounced = undefined
    }
    try {
      const init = {
        method: request.method ?? 'GET',
        headers,
        // A call may take as long as its function's timeout, and a followed log is unbounded.
        timeout: false,
        ...(request.body === undefined ? {} : { body: request.body }),
        ...(request.signal === undefined ? {} : { signal: request.signal }),
      }
      const response = await fetchWithToken(url, init, {
        allowsHttp: this.#config.allowsHttp,
        tlsFor: to => tlsOptions(this.#config, to, this.#servers),
      })
      if (request.isPublic !== true)
        this.callsUrl = response.headers.get('fnd-calls-url') ?? this.url
      const missing = response.headers.get('fnd-missing-nodes')
      if (missing !== null && request.isPublic !== true) this.#events?.missing(missing)
      if (response.ok && response.headers.has(damageHeader)) this.#events?.damaged()
      return response
    } catch (cause) {
      if (request.signal?.aborted === true || cause instanceof CliError) throw cause
      throw tlsFailure(url, cause) ?? this.#unreachable(url, cause)
    }
  }

  /** Returns the response of a route, whatever its status. */
  open<Key extends RouteKey>(
    key: Key,
    ...[input]: InputArguments<Key, OpenOptions>
  ): Promise<RouteResponse<Key>> {
    return this.#open(targetOf(key, input), input)
  }

  /** Reads the rollouts at the path that the response to a change has named. */
  openRollouts(path: string): Promise<RouteResponse<'GET /fnd/v1/fns/:fn_id/rollouts'>> {
    return this.#open({ method: 'GET', path })
  }

  async #open<Key extends RouteKey>(
    { method, path }: RouteTarget,
    input: RouteInput & OpenOptions = {},
  ): Promise<RouteResponse<Key>> {
    const headers = new Headers(input.headers)
    if (input.body !== undefined) headers.set('content-type', 'application/json')
    if (this.deployStartedMs !== undefined) {
      headers.set(deployAgeHeader, String(Math.floor(performance.now() - this.deployStartedMs)))
    }
    const body = input.bytes ?? JSON.stringify(input.body)
    const response = await this.send(path, { method, headers, body, signal: input.signal })
    const lines = (chunks?: AsyncIterable<Uint8Array>) => this.#lines(chunks ?? response.body)
    return Object.assign(response, { lines }) as RouteResponse<Key>
  }

  /** A line that a closed connection has cut short is dropped. */
  async *#lines(chunks: AsyncIterable<Uint8Array> | null): AsyncGenerator<unknown> {
    try {
      if (chunks !== null) yield* readJsonLines(chunks)
    } catch (cause) {
      throw cause instanceof SyntaxError ? this.#notJson(cause) : cause
    }
  }

  /** Returns the body of a route's successful response, and throws `CliError` for any other. */
  request<Key extends Exclude<RouteKey, RolloutRoute>>(
    key: Key,
    ...[input]: InputArguments<Key>
  ): Promise<ResultOf<Key>> {
    return this.#json(targetOf(key, input), input?.body) as Promise<ResultOf<Key>>
  }

  async #json({ method, path }: RouteTarget, body?: unknown): Promise<unknown> {
    const response = await this.#open(
      { method, path },
      { body, headers: { accept: 'application/json' } },
    )
    if (response.status === 503 && method === 'GET' && !path.includes('consistency=')) {
      return this.#readStale(path, await this.failure(response))
    }
    return this.read(response)
  }

  /** Returns the body of a successful response, and throws `CliError` for any other. */
  async read<Key extends RouteKey>(response: RouteResponse<Key>): Promise<ResultOf<Key>> {
    if (!response.ok) throw await this.failure(response)
    if (response.status === 204) return undefined as ResultOf<Key>
    try {
      // A number in an annotation may have more digits than a double.
      return parseExact(await response.text()) as ResultOf<Key>
    } catch (cause) {
      throw this.#notJson(cause)
    }
  }

  #notJson(cause: unknown): CliError {
    return new CliError('failed', `${this.url} did not respond with JSON`, {
      hint: 'is this an fnd server? check --url',
      cause,
    })
  }

  /** If there is no leader, retries a read against the node's local state, with a warning. */
  async #readStale(path: string, failure: CliError): Promise<unknown> {
    if (!/^\/(v2\/|fnd\/v1\/(apps|fns)[/?])/.test(path)) throw failure
    const separator = path.includes('?') ? '&' : '?'
    const found = await this.#json({ method: 'GET', path: `${path}${separator}consistency=local` })
    this.#events?.stale(failure.message)
    return found
  }

  /** Yields the items of a list, fetching pages as needed. */
  async *items<Key extends RouteKey>(
    key: Key,
    filter: QueryOf<Key> = {},
  ): AsyncGenerator<ItemOf<Key>> {
    let cursor = ''
    do {
      const query = { ...filter, per_page: 100, cursor: cursor || undefined }
      const page = Object(await this.#json(targetOf(key, { query })))
      if (!Array.isArray(page.items)) {
        throw new CliError('failed', `${this.url} returned a list without "items"`, {
          hint: 'is this an fnd server? check --url',
        })
      }
      yield* page.items
      cursor = typeof page.next_cursor === 'string' ? page.next_cursor : ''
    } while (cursor !== '')
  }

  /** Converts an error response to an error for the user. */
  async failure(response: Response): Promise<CliError> {
    const kind = this.accessToken ? 'access' : this.#token === undefined ? 'none' : 'admin'
    return serverError(response, await response.text(), { kind, hint: () => this.#tokenHint() })
  }

  #tokenHint(): string {
    const { context, token } = this.#config
    if (context !== undefined) {
      const login = `fnd login ${this.url} --name ${context.name}`
      if (token !== undefined) return `--token or FND_TOKEN overrides the token of ${context.name}`
      return context.token === undefined
        ? `you are logged out of ${context.name}; run: ${login}`
        : `the context ${context.name} needs another token; run: ${login}`
    }
    const local = this.#token === undefined ? this.#servers?.tokenHint(this.#config) : undefined
    if (local !== undefined) return local
    const where = 'the admin token is in <data directory>/admin.token'
    return this.#token === undefined
      ? `pass the token with --token or FND_TOKEN; ${where}`
      : `check --token or FND_TOKEN; ${where}`
  }

  #unreachable(url: string, cause: unknown): CliError {
    if (!url.startsWith(`${this.url}/`)) {
      const hint = `the address comes from ${this.url}; check that server's FND_PUBLIC_URL`
      return new CliError('unreachable', `cannot reach ${url}`, { hint, cause })
    }
    const { context, isUrlGiven } = this.#config
    const remote = isUrlGiven
      ? 'check --url (or FND_URL), and that the server is running'
      : 'choose a server with: fnd login <url>'
    const hint =
      context === undefined || context.isImplied
        ? (this.#servers?.unreachableHint(this.#config, remote) ?? remote)
        : `that is the server of the context ${context.name}; see: fnd context`
    return new CliError('unreachable', `cannot reach a server at ${this.url}`, { hint, cause })
  }
}

function isChange({ method = 'GET' }: Request): boolean {
  return method !== 'GET' && method !== 'HEAD'
}

/** Takes the notices out of the response, so that the rest is the body that its route defines. */
async function splitNotices(response: Response): Promise<[Response, ReceivedNotice[]]> {
  if (response.headers.get('preference-applied') !== noticesPreference) {
    // Downloads have them in a header.
    const header = response.headers.get(noticesHeader)
    return [response, header === null ? [] : [{ message: decodeURIComponent(header) }]]
  }
  const { notices, ...body } = parseExact(await response.text()) as { notices: Notice[] }
  return [new Response(stringifyExact(body), response), notices]
}
