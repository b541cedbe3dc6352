/**
 * Defers the making of Node's `Request`, whose stream and signal cost more than the rest of a call.
 * A handler gets an object of a subclass that has not run Node's constructor. It has the usual
 * members itself. For the others, and for `fetch` and `new Request`, the real one is made then.
 */
import { redirectMembers } from './redirect.ts'

/** The function's code may replace the globals. */
const { Headers, Request: NodeRequest, ReadableStream } = globalThis

export interface RequestParts {
  readonly url: string
  readonly method: string
  readonly headers: Headers
  /** Bytes if the body has arrived whole. */
  readonly body: Uint8Array | ReadableStream<Uint8Array> | null
  /** Returns the same signal each time. */
  readonly signalOf: () => AbortSignal
}

interface State {
  readonly parts: RequestParts
  href: string | undefined
  /** Whether the whole body has been read without the real request. */
  isRead: boolean
  real: Request | undefined
}

const stateKey = Symbol('state')
type Deferred = Request & { [stateKey]: State }

function stateOf(value: unknown): State | undefined {
  return (value as Partial<Deferred> | null | undefined)?.[stateKey]
}

const decoder = new TextDecoder()

function isUntouched({ isRead, real }: State): boolean {
  return !isRead && real === undefined
}

/** Marks an untouched whole body as used, and returns it. */
function takeWhole(state: State): Uint8Array | undefined {
  const { body } = state.parts
  if (!(body instanceof Uint8Array) || !isUntouched(state)) return undefined
  state.isRead = true
  return body
}

/** Its name is that of Node's class. */
const { prototype } = class Request {
  declare [stateKey]: State

  get url(): string {
    const state = this[stateKey]
    state.href ??= new URL(state.parts.url).href
    return state.href
  }

  get method(): string {
    return this[stateKey].parts.method
  }

  get headers(): Headers {
    return this[stateKey].parts.headers
  }

  get signal(): AbortSignal {
    return this[stateKey].parts.signalOf()
  }

  async text(): Promise<string> {
    const whole = takeWhole(this[stateKey])
    return whole ? decoder.decode(whole) : NodeRequest.prototype.text.call(this)
  }

  async json(): Promise<unknown> {
    const whole = takeWhole(this[stateKey])
    return whole ? JSON.parse(decoder.decode(whole)) : NodeRequest.prototype.json.call(this)
  }

  async arrayBuffer(): Promise<ArrayBufferLike> {
    const whole = takeWhole(this[stateKey])
    return whole ? new Uint8Array(whole).buffer : NodeRequest.prototype.arrayBuffer.call(this)
  }

  clone(): unknown {
    const state = this[stateKey]
    const { parts } = state
    const isShared = isUntouched(state) && !(parts.body instanceof ReadableStream)
    const body = isShared ? parts.body : realOf(state).clone().body
    return deferredRequest({ ...parts, headers: new Headers(parts.headers), body })
  }
}
Object.setPrototypeOf(prototype, NodeRequest.prototype)
Reflect.deleteProperty(prototype, 'constructor')

export function deferredRequest(parts: RequestParts): Request {
  const value: State = { parts, href: undefined, isRead: false, real: undefined }
  return Object.defineProperty(Object.create(prototype), stateKey, { value })
}

/** A request as `init` is used no further, so its untouched whole body is simply passed on. */
export function newRequest(url: string, init: RequestInit | Request): Request {
  const state = stateOf(init)
  const headers = new Headers(init.headers)
  if (state !== undefined && isUntouched(state))
    return deferredRequest({ ...state.parts, url, headers })
  const { method = 'GET', body = null } = init
  const signal = init.signal ?? new AbortController().signal
  return deferredRequest({ url, method, headers, body: body as never, signalOf: () => signal })
}

/** Node's `Request` refuses these methods, and a body with GET or HEAD. */
const refusedMethods = /^(?:CONNECT|TRACE|TRACK)$/i

/** The result has no headers, and does not follow the signal, which is costly. */
function construct({ parts, isRead }: State): Request {
  const { url, method } = parts
  const body = parts.body instanceof Uint8Array ? streamOf(parts.body) : parts.body
  const isRefused = refusedMethods.test(method) || (body !== null && /^(?:GET|HEAD)$/.test(method))
  const init = { method: isRefused ? 'POST' : method, body, duplex: 'half' }
  const real = new NodeRequest(url, init as RequestInit)
  if (isRead) void body?.getReader().read()
  return real
}

function streamOf(content: Uint8Array): ReadableStream<Uint8Array> {
  return new ReadableStream({
    start(controller) {
      controller.enqueue(content)
      controller.close()
    },
  })
}

function realOf(state: State): Request {
  state.real ??= construct(state)
  return state.real
}

/** The handler may have changed the headers since the real request was last used. */
function realWithHeadersOf(state: State): Request {
  const real = realOf(state)
  for (const name of [...real.headers.keys()]) real.headers.delete(name)
  for (const [name, value] of state.parts.headers) real.headers.append(name, value)
  return real
}

/** The arguments of `fetch` or `new Request`, as Node takes them. */
function withRealInput(args: readonly unknown[]): readonly unknown[] {
  const state = stateOf(args[0])
  if (state === undefined) return args
  const init = (args[1] ?? {}) as RequestInit
  const signal = { value: state.parts.signalOf() }
  const withSignal = init.signal === undefined ? Object.create(init, { signal }) : init
  return [realWithHeadersOf(state), withSignal]
}

function redirect(names: readonly string[], holderOf: (state: State) => Request): void {
  redirectMembers(NodeRequest.prototype, names, request => {
    const state = stateOf(request)
    return state === undefined ? request : holderOf(state)
  })
}

/** Must run before the first call, and before the function's code can keep the globals. */
export function acceptDeferredRequests(): void {
  const needHeaders = ['blob', 'clone', 'formData', 'headers']
  const others = Object.getOwnPropertyNames(NodeRequest.prototype).filter(
    name => name !== 'constructor' && !needHeaders.includes(name),
  )
  redirect(needHeaders, realWithHeadersOf)
  redirect(others, realOf)
  const accepting: typeof Request = new Proxy(NodeRequest, {
    construct: (_, args, target) =>
      Reflect.construct(
        NodeRequest,
        withRealInput(args),
        target === accepting ? NodeRequest : target,
      ),
  })
  NodeRequest.prototype.constructor = accepting
  globalThis.Request = accepting
  globalThis.fetch = new Proxy(globalThis.fetch, {
    apply: (own, receiver, args) => Reflect.apply(own, receiver, withRealInput(args)),
  })
}
