/**
 * Makes Node's own `Request` objects cheaply. Look-alikes would be cheaper still, but `fetch` and
 * the `Request` constructor do not accept them.
 */

/** The function's code may replace the globals. */
const { AbortController, Request: NodeRequest, ReadableStream } = globalThis

const contentKey = Symbol('content')
type WholeStream = ReadableStream<Uint8Array> & { [contentKey]?: Uint8Array }

/** A body that has arrived whole. */
export function streamOf(content: Uint8Array): ReadableStream<Uint8Array> {
  const stream: WholeStream = new ReadableStream({
    start(controller) {
      controller.enqueue(content)
      controller.close()
    },
  })
  return Object.defineProperty(stream, contentKey, { value: content })
}

const decoder = new TextDecoder()

/** Marks an untouched whole body as used, and returns its text. */
function takeText(request: Request): string | undefined {
  const body = request.body as WholeStream | null
  const content = body?.[contentKey]
  if (body === null || content === undefined || body.locked || request.bodyUsed) return undefined
  void body.getReader().read()
  return decoder.decode(content)
}

/** Decodes a whole body without collecting it from its stream. Its name is that of Node's class. */
const WholeRequest = class Request extends (NodeRequest as new (...args: never[]) => object) {
  async text(): Promise<string> {
    return takeText(this as never) ?? NodeRequest.prototype.text.call(this)
  }

  async json(): Promise<unknown> {
    const text = takeText(this as never)
    return text === undefined ? NodeRequest.prototype.json.call(this) : JSON.parse(text)
  }
} as unknown as typeof NodeRequest

function construct(url: string, init: RequestInit): Request {
  const isWhole = (init.body as WholeStream | null)?.[contentKey] !== undefined
  return new (isWhole ? WholeRequest : NodeRequest)(url, init)
}

const controllerKey = Symbol('controller')
type OwnSignal = AbortSignal & { [controllerKey]?: AbortController }

/** Requests that get this controller's signal share it, instead of following it. */
export function newCallController(): AbortController {
  const controller = new AbortController()
  ;(controller.signal as OwnSignal)[controllerKey] = controller
  return controller
}

/** Node's `Request` refuses these methods, and a body with GET or HEAD. */
const refusedMethods = /^(?:CONNECT|TRACE|TRACK)$/i

export function newRequest(url: string, init: RequestInit | Request): Request {
  const { method = 'GET', headers, body = null, signal } = init
  const isRefused = refusedMethods.test(method) || (body !== null && /^(?:GET|HEAD)$/.test(method))
  const options = { method: isRefused ? 'POST' : method, headers, body, duplex: 'half' }
  const request = requestWithSignal(url, options as RequestInit, signal)
  return isRefused ? Object.defineProperty(request, 'method', { value: method }) : request
}

/** False once this version of Node has shown that `requestWithController` has no effect. */
let canShareSignals = true

function requestWithSignal(url: string, init: RequestInit, signal?: OwnSignal | null): Request {
  if (!signal) return construct(url, init)
  const controller = signal[controllerKey]
  if (controller !== undefined && canShareSignals) {
    const request = requestWithController(url, init, controller)
    canShareSignals = request.signal === signal
    if (canShareSignals) return request
  }
  // A request's own signal stops following the given one once the request has been collected.
  return Object.defineProperty(construct(url, { ...init, signal }), 'signal', { value: signal })
}

let offered: AbortController | undefined

function OfferedController(): AbortController | undefined {
  return offered
}

/**
 * A request follows the option `signal` through weak references, which cost more than all the rest
 * of a call. Its constructor makes its own signal with the global `AbortController`, so it is given
 * this one in that way. No other code runs meanwhile.
 */
function requestWithController(url: string, init: RequestInit, controller: AbortController) {
  const present = globalThis.AbortController
  offered = controller
  Reflect.set(globalThis, 'AbortController', OfferedController)
  try {
    return construct(url, init)
  } finally {
    Reflect.set(globalThis, 'AbortController', present)
    offered = undefined
  }
}
