import type { TraceHeaders } from '../http/trace-context.ts'
import { callerHeaders, isTrigger, traceContextOf } from './contract.ts'

/** The second argument of a handler. Its fields are computed on access. */
export class Context {
  readonly #request: Request
  readonly #env: Readonly<Record<string, string>>
  #status = 200
  #responseHeaders: Headers | undefined

  constructor(request: Request, env: Readonly<Record<string, string>>) {
    this.#request = request
    this.#env = env
  }

  get callId(): string {
    return this.#request.headers.get('fn-call-id') ?? ''
  }

  get fnId(): string {
    return this.#env.FN_FN_ID ?? ''
  }

  get fnName(): string {
    return this.#env.FN_FN_NAME ?? ''
  }

  get appId(): string {
    return this.#env.FN_APP_ID ?? ''
  }

  get appName(): string {
    return this.#env.FN_APP_NAME ?? ''
  }

  get deadline(): Date {
    return new Date(this.#request.headers.get('fn-deadline') ?? Number.NaN)
  }

  /** Aborted when the caller disconnects. */
  get signal(): AbortSignal {
    return this.#request.signal
  }

  get config(): Readonly<Record<string, string>> {
    return this.#env
  }

  get headers(): Headers {
    return this.#request.headers
  }

  get traceContext(): TraceHeaders | undefined {
    return traceContextOf(this.#request.headers)
  }

  /** The HTTP request of a trigger; undefined for a plain invocation. */
  get http(): { method: string; url: string; headers: Headers } | undefined {
    const headers = this.#request.headers
    if (!isTrigger(headers)) return undefined
    return {
      method: headers.get('fn-http-method') ?? 'GET',
      url: headers.get('fn-http-request-url') ?? '',
      headers: callerHeaders(headers),
    }
  }

  setStatus(status: number): void {
    if (!Number.isInteger(status) || status < 100 || status > 599) {
      throw new RangeError(`${status} is not an HTTP status`)
    }
    this.#status = status
  }

  /** Several values make several headers, which only cookies need. */
  setHeader(name: string, value: string | readonly string[]): void {
    this.#responseHeaders ??= new Headers()
    if (typeof value === 'string') return this.#responseHeaders.set(name, value)
    this.#responseHeaders.delete(name)
    for (const one of value) this.#responseHeaders.append(name, one)
  }

  static responseOf(ctx: Context): { readonly status: number; readonly headers: Headers } {
    return { status: ctx.#status, headers: ctx.#responseHeaders ?? new Headers() }
  }
}
