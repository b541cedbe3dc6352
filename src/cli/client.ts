import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { CliError, type ExitReason } from '../base/cli-error.ts'
import { withTrueBounds } from '../base/errors.ts'
import { parseExact } from '../base/json-text.ts'
import type { ClientConfig } from '../config/config.ts'
import { findServer, findServers, isThisHost } from '../config/local-servers.ts'
import { hasService, withService } from './service/find.ts'
import { certificateFailure, serverUrl, tlsOptions } from './trust.ts'

export interface Request {
  readonly method?: string
  readonly body?: Bun.BodyInit
  readonly headers?: Headers | Record<string, string>
  readonly signal?: AbortSignal
  /** Omits the admin token, which a function must never see. */
  readonly isPublic?: boolean
}

/** Warnings about responses that are stale or incomplete. */
export interface ClientEvents {
  /** A read was served from the node's local state, for this reason. */
  stale(reason: string): void
  /** The response lacks the data of the nodes with these ids, which were unreachable. */
  missing(nodes: string): void
}

/** An HTTP client for one server. It sends the token, and turns failures into `CliError`. */
export class FndClient {
  readonly url: string
  readonly #config: ClientConfig
  readonly #events: ClientEvents | undefined
  #token: string | undefined

  constructor(given: ClientConfig, events?: ClientEvents) {
    const config = withService(given)
    this.url = serverUrl(config)
    this.#config = config
    this.#events = events
    this.#token = config.token ?? localToken({ ...config, url: this.url })
  }

  get stateDir(): string {
    return this.#config.stateDir
  }

  /** Returns the raw response, whatever its status. `target` is a path or a full URL. */
  async send(target: string, request: Request = {}): Promise<Response> {
    const headers = new Headers(request.headers)
    if (request.isPublic !== true && this.#token !== undefined) {
      headers.set('authorization', `Bearer ${this.#token}`)
    }
    const url = target.startsWith('/') ? `${this.url}${target}` : target
    try {
      const response = await fetch(url, {
        method: request.method ?? 'GET',
        headers,
        // A call may take as long as its function's timeout, and a followed log is unbounded.
        timeout: false,
        ...(url.startsWith('https:') ? { tls: await tlsOptions(this.#config, url) } : {}),
        ...(request.body === undefined ? {} : { body: request.body }),
        ...(request.signal === undefined ? {} : { signal: request.signal }),
      } as RequestInit)
      const missing = response.headers.get('fnd-missing-nodes')
      if (missing !== null && request.isPublic !== true) this.#events?.missing(missing)
      return response
    } catch (cause) {
      if (request.signal?.aborted === true) throw cause
      throw certificateFailure(url, cause) ?? this.#unreachable(url, cause)
    }
  }

  /** Returns the parsed body of a successful response; `undefined` for 204. */
  async json(method: string, path: string, body?: unknown): Promise<unknown> {
    const response = await this.send(path, {
      method,
      headers: {
        accept: 'application/json',
        ...(body === undefined ? {} : { 'content-type': 'application/json' }),
      },
      ...(body === undefined ? {} : { body: JSON.stringify(body) }),
    })
    if (response.status === 503 && method === 'GET' && !path.includes('consistency=')) {
      return this.#readStale(path, await this.failure(response))
    }
    if (!response.ok) throw await this.failure(response)
    if (response.status === 204) return undefined
    try {
      // A number in an annotation may have more digits than a double.
      return parseExact(await response.text())
    } catch (cause) {
      throw new CliError('failed', `${this.url} did not respond with JSON`, {
        hint: 'is this an fnd server? check --url',
        cause,
      })
    }
  }

  /** If there is no leader, retries a read against the node's local state, with a warning. */
  async #readStale(path: string, failure: CliError): Promise<unknown> {
    if (!/^\/(v2\/|fnd\/v1\/(apps|fns)[/?])/.test(path)) throw failure
    const separator = path.includes('?') ? '&' : '?'
    const found = await this.json('GET', `${path}${separator}consistency=local`)
    this.#events?.stale(failure.message)
    return found
  }

  /** Yields the items of a list, fetching pages as needed. */
  async *items(path: string): AsyncGenerator<unknown> {
    const separator = path.includes('?') ? '&' : '?'
    let cursor = ''
    do {
      const from = cursor === '' ? '' : `&cursor=${encodeURIComponent(cursor)}`
      const page = (await this.json('GET', `${path}${separator}per_page=100${from}`)) as {
        items?: unknown
        next_cursor?: unknown
      }
      if (!Array.isArray(page.items)) {
        throw new CliError('failed', `${this.url} returned a list without "items"`, {
          hint: 'is this an fnd server? check --url',
        })
      }
      yield* page.items as unknown[]
      cursor = typeof page.next_cursor === 'string' ? page.next_cursor : ''
    } while (cursor !== '')
  }

  /** Converts an error response to an error for the user. */
  async failure(response: Response): Promise<CliError> {
    const text = await response.text()
    const message =
      withTrueBounds(messageOf(text)) || `the server responded with status ${response.status}`
    const reasons: Record<number, ExitReason> = {
      401: 'unauthorized',
      403: 'unauthorized',
      404: 'not-found',
    }
    const reason = reasons[response.status] ?? 'failed'
    if (reason === 'unauthorized') {
      return new CliError('unauthorized', message, { hint: this.#tokenHint() })
    }
    if (/\btimeout value is out of range.* 300$/.test(message)) {
      return new CliError(reason, message, {
        hint: 'a queued call may run longer: --async-timeout',
      })
    }
    const retryAfter = response.headers.get('retry-after')
    const rule = nameRules.find(([ending]) => message.endsWith(ending))?.[1]
    const hint = retryAfter === null ? rule : `try again in ${retryAfter} s`
    return new CliError(reason, message, hint === undefined ? {} : { hint })
  }

  #tokenHint(): string {
    if (this.#token === undefined && isThisHost(new URL(this.url).hostname) && hasService()) {
      return "only root can read the service's token: use sudo, or pass --token or FND_TOKEN"
    }
    const where = 'the server keeps it in <data directory>/admin.token'
    return this.#token === undefined
      ? `pass the token with --token or FND_TOKEN; ${where}`
      : `the token is not valid for this server; ${where}`
  }

  #unreachable(url: string, cause: unknown): CliError {
    if (!url.startsWith(`${this.url}/`)) {
      const hint = `the address comes from ${this.url}; check that server's FND_PUBLIC_URL`
      return new CliError('unreachable', `cannot reach ${url}`, { hint, cause })
    }
    const others = findServers(this.#config.stateDir).map(server => server.url)
    const local = hasService()
      ? 'the service is found only with sudo, and only while it runs: systemctl status fnd'
      : 'start one with: fnd'
    const start = isThisHost(new URL(this.url).hostname)
      ? local
      : 'check --url (or FND_URL), and that the server is running'
    const hint =
      others.length === 0
        ? start
        : `${start}; you have a server running at ${others.join(', ')} (use --url)`
    return new CliError('unreachable', `cannot reach a server at ${this.url}`, { hint, cause })
  }
}

/** Fn's messages about invalid names do not state the rules. A project puts the function first. */
const nameRules = [
  ['Invalid app name', 'an app name may contain letters, digits, - and _'],
  ['Invalid name for Trigger', 'a trigger name may contain letters, digits, - and _'],
  [
    'name must be a valid string',
    'a function name may contain ASCII letters, digits and -_.~$&+:=@',
  ],
] as const

/** Extracts the message from an error of API v1 or v2, or else returns the truncated text. */
export function messageOf(text: string): string {
  try {
    const body: unknown = JSON.parse(text)
    if (typeof body === 'object' && body !== null) {
      if ('message' in body && typeof body.message === 'string') return body.message
      if ('error' in body) return messageOf(JSON.stringify(body.error))
    }
  } catch (cause) {
    if (!(cause instanceof SyntaxError)) throw cause
  }
  // An HTML page from a proxy or another server is useless in a terminal.
  return text.trimStart().startsWith('<') ? '' : text.trim().slice(0, 500)
}

/**
 * Finds the token of a server on this machine. It is only used for addresses of this machine, so
 * that a local token is never sent to another host.
 */
function localToken(config: ClientConfig): string | undefined {
  if (!isThisHost(new URL(config.url).hostname)) return undefined
  const server = findServer(config.stateDir, config.url)
  const dirs = [...(server === undefined ? [] : [server.dataDir]), ...config.dataDirs]
  for (const dir of dirs) {
    try {
      const token = readFileSync(join(dir, 'admin.token'), 'utf8').trim()
      if (token !== '') return token
    } catch (cause) {
      const code = (cause as NodeJS.ErrnoException).code ?? ''
      if (!['ENOENT', 'EACCES', 'ENOTDIR'].includes(code)) throw cause
    }
  }
  return undefined
}
