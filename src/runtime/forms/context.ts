import type { TraceHeaders } from '../../http/trace-context.ts'
import type { Call } from '../call.ts'

/** The second argument of a handler. Its fields are computed on access. */
export class Context {
  readonly #call: Call
  readonly #env: Readonly<Record<string, string>>
  #status = 200
  #responseHeaders: Headers | undefined

  constructor(call: Call, env: Readonly<Record<string, string>>) {
    this.#call = call
    this.#env = env
  }

  get callId(): string {
    return this.#call.request.headers.get('fn-call-id') ?? ''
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
    return new Date(this.#call.request.headers.get('fn-deadline') ?? Number.NaN)
  }

  /** Aborted when the caller disconnects. */
  get signal(): AbortSignal {
    return this.#call.request.signal
  }

  get config(): Readonly<Record<string, string>> {
    return this.#env
  }

  get headers(): Headers {
    return this.#call.contractHeaders
  }

  get traceContext(): TraceHeaders | undefined {
    return this.#call.traceContext
  }

  /** The HTTP request of a trigger; undefined for a plain invocation. */
  get http(): { method: string; url: string; headers: Headers } | undefined {
    const { method, url } = this.#call
    return url === undefined ? undefined : { method, url, headers: this.#call.callerHeaders() }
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

  static responseOf(ctx: Context): {
    readonly status: number
    readonly headers: Headers | undefined
  } {
    return { status: ctx.#status, headers: ctx.#responseHeaders }
  }
}
