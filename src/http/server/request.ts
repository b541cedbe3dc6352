/** The lightweight request of the call path, and its conversion to a `Request` for the router. */
import { buffers } from '../../base/buffers.ts'
import type { InterimSender, RequestBody } from './request-body.ts'
import type { RequestHead, RequestHeaders } from './request-head.ts'

export type HeaderReader = Pick<RequestHeaders, 'get' | 'has' | 'forEach'>

/** What `ServerRequest` and the web's `Request` have in common. */
export interface HttpRequest {
  readonly method: string
  readonly url: string
  readonly headers: HeaderReader
  readonly body: ReadableStream<Uint8Array> | null
  readonly signal: AbortSignal
  bytes(): Promise<Uint8Array>
}

/** The function that a request is for. */
export interface Callee {
  readonly app: { readonly id: string; readonly name: string }
  readonly fn: { readonly name: string }
}

export class ServerRequest implements HttpRequest {
  readonly method: string
  readonly url: string
  readonly headers: RequestHeaders
  /** The client's IP address. */
  readonly address: string
  /** Suspends the idle timeout of its connection. */
  isHeld = false
  /** The response may never end, so a node that stops does not wait for it. */
  isEndless = false
  /** Set while its response is an event stream, which the client will request again. */
  endEventStream: (() => void) | undefined
  callee: Callee | undefined
  /** Where functions are called, if the request came to a listener that serves none. */
  callsBase: string | undefined
  readonly #body: RequestBody | undefined
  readonly #interim: InterimSender | undefined
  #abortController: AbortController | undefined

  constructor(head: RequestHead, address: string, body?: RequestBody, interim?: InterimSender) {
    this.method = head.method
    this.url = head.url
    this.headers = head.headers
    this.address = address
    this.#body = body
    this.#interim = interim
  }

  get body(): ReadableStream<Uint8Array> | null {
    return this.#body?.stream ?? null
  }

  /** The TCP port at the other end of its connection, which may be a proxy's. */
  get peerPort(): number | undefined {
    return this.#interim?.peerPort
  }

  /** The body, if it has arrived in one piece and is still unread. */
  get wholeBody(): Uint8Array | undefined {
    return this.#body?.whole
  }

  bytes(): Promise<Uint8Array> {
    return this.#body?.bytes() ?? Promise.resolve(new Uint8Array())
  }

  /** Fires when the client disconnects before the response is complete. */
  get signal(): AbortSignal {
    this.#abortController ??= new AbortController()
    return this.#abortController.signal
  }

  /** The app whose share of the buffers the request draws on. */
  get appId(): string {
    return this.callee?.app.id ?? ''
  }

  setCallee(callee: Callee): void {
    this.callee = callee
    this.#body?.chargeTo(callee.app.id)
  }

  expectCollecting(bytesMax: number): void {
    this.#body?.expectCollecting(bytesMax)
  }

  /** Must be called when the request is over. With `discards`, its unread body is freed too. */
  release(discards = false): void {
    if (discards) this.#body?.discard()
    this.#body?.release()
  }

  /** Sends `103 Early Hints` with these header lines. */
  sendEarlyHints(lines: string): void {
    this.#interim?.sendInterim(103, lines)
  }

  abort(): void {
    this.#abortController ??= new AbortController()
    this.#abortController.abort()
  }

  toWeb(): Request {
    const { method } = this
    const headers = new Headers()
    this.headers.forEach((value, name) => void headers.append(name, value))
    const body = (this.wholeBody ?? this.body) as Bun.BodyInit | null
    return new RoutedRequest(this, { method, headers, body })
  }
}

/** Creates its signal only on first access. */
class RoutedRequest extends Request {
  readonly original: ServerRequest

  constructor(original: ServerRequest, init: RequestInit) {
    super(original.url, init)
    this.original = original
  }
}

Object.defineProperties(RoutedRequest.prototype, {
  signal: {
    get(this: RoutedRequest) {
      return this.original.signal
    },
  },
  // Elysia misses the path behind `https://` and a host of one or two characters.
  url: {
    get(this: RoutedRequest) {
      return this.original.url.replace(/^https:\/\/[^/]{1,2}(?=\/)/, '$&:443')
    },
  },
})

function originalOf(request: HttpRequest): ServerRequest | undefined {
  if (request instanceof ServerRequest) return request
  return request instanceof RoutedRequest ? request.original : undefined
}

/** Returns the same object for a request before and after the router. */
export function asReceived(request: HttpRequest): HttpRequest {
  return originalOf(request) ?? request
}

/** A short body usually comes with its head, and then there is nothing to wait for. */
export function wholeBodyOf(request: HttpRequest): Uint8Array | undefined {
  return originalOf(request)?.wholeBody
}

export function clientAddress(request: HttpRequest): string {
  return originalOf(request)?.address ?? ''
}

export function clientPort(request: HttpRequest): number {
  return originalOf(request)?.peerPort ?? 0
}

export function callsBaseOf(request: HttpRequest): string | undefined {
  return originalOf(request)?.callsBase
}

/** Records the function for the access log, and for the budget of buffers. */
export function noteCallee(request: HttpRequest, callee: Callee): void {
  originalOf(request)?.setCallee(callee)
}

/** Whether the request's app has no room for another upload. */
export function lacksBuffers(request: HttpRequest): boolean {
  return buffers.isSpent(originalOf(request)?.appId ?? '')
}

/** Charges up to `bytesMax` to the request's app, which its reader collects from the stream. */
export function expectCollecting(request: HttpRequest, bytesMax: number): void {
  originalOf(request)?.expectCollecting(bytesMax)
}

/** Suspends the idle timeout of the request's connection, at most until its response is sent. */
export function holdConnection(request: HttpRequest, isHeld = true): void {
  const original = originalOf(request)
  if (original !== undefined) original.isHeld = isHeld
}

export function markEndless(request: HttpRequest): void {
  const original = originalOf(request)
  if (original !== undefined) original.isEndless = true
}
