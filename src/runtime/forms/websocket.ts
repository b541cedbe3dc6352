/** WebSockets for `fetch` handlers: Cloudflare's `WebSocketPair`, and Deno's upgrade. */
import { AsyncLocalStorage } from 'node:async_hooks'
import type { Server, ServerWebSocket, WebSocketHandler } from 'bun'
import { headersIfStatus } from './encode.ts'

type Socket = ServerWebSocket<FunctionSocket>

const states = { connecting: 0, open: 1, closing: 2, closed: 3 } as const

/** Holds the socket that a handler makes: Bun's `Response` drops the field `webSocket`. */
const handshakes = new AsyncLocalStorage<{ socket?: FunctionSocket }>()

/** The function's end of a connection, with the interface of the web's `WebSocket`. */
export class FunctionSocket extends EventTarget {
  readyState: number = states.connecting
  protocol = ''
  #socket: Socket | undefined
  /** Operations that the handler made before it returned its response. */
  readonly #early: ((socket: Socket) => void)[] = []
  /** Attributes the output of listeners to the call that opened the socket. */
  readonly #inCall = AsyncLocalStorage.snapshot()

  constructor() {
    super()
    const handshake = handshakes.getStore()
    if (handshake !== undefined) handshake.socket = this
    for (const type of ['open', 'message', 'close']) {
      this.addEventListener(type, event =>
        Reflect.get(this as object, `on${type}`)?.call(this, event),
      )
    }
  }

  get bufferedAmount(): number {
    return this.#socket?.getBufferedAmount() ?? 0
  }

  accept(): void {
    if (this.readyState === states.connecting) this.readyState = states.open
  }

  send(data: Parameters<Socket['send']>[0]): void {
    this.#whenOpen(socket => socket.send(data))
  }

  close(code?: number, reason?: string): void {
    if (this.readyState >= states.closing) return
    this.readyState = states.closing
    this.#whenOpen(socket => socket.close(code, reason))
  }

  #whenOpen(act: (socket: Socket) => void): void {
    if (this.#socket === undefined) this.#early.push(act)
    else act(this.#socket)
  }

  #emit(event: Event): void {
    this.#inCall(() => this.dispatchEvent(event))
  }

  static readonly handler: WebSocketHandler<FunctionSocket> = {
    // fnd pings the caller.
    idleTimeout: 0,
    // No message is dropped: what waits counts against the function's memory.
    backpressureLimit: 0,
    open(socket) {
      const own = socket.data
      socket.binaryType = 'arraybuffer'
      own.#socket = socket
      own.accept()
      for (const act of own.#early.splice(0)) act(socket)
      own.#emit(new Event('open'))
    },
    message: (socket, data) => socket.data.#emit(new MessageEvent('message', { data })),
    close({ data: own }, code, reason) {
      own.readyState = states.closed
      own.#emit(new CloseEvent('close', { code, reason, wasClean: code !== 1006 }))
    },
  }
}

/** The first element stands for the client's end, and is only useful in the `Response`. */
export class WebSocketPair {
  readonly 0 = {}
  readonly 1 = new FunctionSocket()
}

export function upgradeWebSocket(_request: Request, { protocol = '' } = {}) {
  const socket = Object.assign(new FunctionSocket(), { protocol })
  const headers = protocol === '' ? {} : { 'sec-websocket-protocol': protocol }
  return { socket, response: new Response(null, { status: 101, headers }) }
}

/** Runs a handshake as a call. Undefined when the handler has accepted it. */
export async function serveHandshake(
  request: Request,
  server: Server<FunctionSocket>,
  call: () => Response | Promise<Response>,
): Promise<Response | undefined> {
  const handshake: { socket?: FunctionSocket } = {}
  const response = await handshakes.run(handshake, call)
  const { socket } = handshake
  // An app's response is sent as it is, while that of a handler has been encoded.
  const headers = response.status === 101 ? response.headers : headersIfStatus(response, 101)
  if (socket === undefined || headers === undefined) return response
  // Bun would pick the first subprotocol on offer where the handler has picked none.
  request.headers.delete('sec-websocket-protocol')
  return server.upgrade(request, { data: socket, headers }) ? undefined : response
}
