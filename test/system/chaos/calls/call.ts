/** Makes one call on a new connection, as ordinary load balancers do. */
import type { Socket } from 'bun'

const port = 8080
/** The nodes' `FND_WAIT_TIMEOUT`. */
export const waitS = 30
/** The functions' timeout. */
export const timeoutS = 20
/** The nodes' `FND_HOT_START_TIMEOUT_MSECS`, in seconds. */
export const startS = 20
/** A call may wait, start an instance, and run. One that takes longer than all three has hung. */
const hangTimeoutMs = (waitS + startS + timeoutS + 5) * 1000

/**
 * - `answered`: the function's complete response arrived.
 * - `refused`: the connection failed, so no node saw the call.
 * - `broken`: the connection closed before the response was complete.
 * - `hangs`: the deadline passed.
 * - Otherwise the status and code of an error.
 */
export type Outcome = 'answered' | 'refused' | 'broken' | 'hangs' | `${number} ${string}`

export interface CallResult {
  readonly outcome: Outcome
  /** How long the call waited for an instance to start. */
  readonly startMs: number
  /** `Fnd-Route`: where the call ran, and why. */
  readonly route?: string | undefined
}

interface Exchange {
  text: string
  readonly ended: PromiseWithResolvers<void>
}

const handlers = {
  data(socket: Socket<Exchange>, chunk: Buffer) {
    socket.data.text += chunk.toString('latin1')
  },
  close: (socket: Socket<Exchange>) => socket.data.ended.resolve(),
  error: (socket: Socket<Exchange>) => socket.data.ended.resolve(),
  // The promise of `Bun.connect` reports this error too.
  connectError: () => undefined,
}

function requestOf(path: string, id: string, token: string): string {
  const head = `POST ${path} HTTP/1.1\r\nHost: fnd\r\nConnection: close\r\n`
  const explain = `Fnd-Explain: 1\r\nAuthorization: Bearer ${token}\r\n`
  return `${head}${explain}Content-Type: text/plain\r\nContent-Length: ${id.length}\r\n\r\n${id}`
}

export async function call(
  hostname: string,
  path: string,
  id: string,
  token: string,
): Promise<CallResult> {
  const exchange: Exchange = { text: '', ended: Promise.withResolvers<void>() }
  const late = Promise.withResolvers<'late'>()
  const timer = setTimeout(() => late.resolve('late'), hangTimeoutMs)
  try {
    const options = { hostname, port, data: exchange, socket: handlers }
    const connecting = Bun.connect<Exchange>(options).catch(() => undefined)
    const socket = await Promise.race([connecting, late.promise])
    if (socket === undefined) return { outcome: 'refused', startMs: 0 }
    if (socket === 'late') return { outcome: 'hangs', startMs: 0 }
    socket.write(requestOf(path, id, token))
    const end = await Promise.race([exchange.ended.promise, late.promise])
    socket.terminate()
    if (end === 'late') return { outcome: 'hangs', startMs: 0 }
    return { ...read(exchange.text, id), route: /^fnd-route: (.*)/im.exec(exchange.text)?.[1] }
  } finally {
    clearTimeout(timer)
  }
}

/** Classifies a raw response. A truncated one lacks the closing `done <id>`. */
export function read(text: string, id: string): CallResult {
  const status = Number(/^HTTP\/1\.1 (\d+)/.exec(text)?.[1] ?? 0)
  const startMs = Number(/^server-timing:.*\bstart;dur=([\d.]+)/im.exec(text)?.[1] ?? 0)
  if (status === 0) return { outcome: 'broken', startMs }
  if (status === 200) {
    return { outcome: text.includes(`done ${id}`) ? 'answered' : 'broken', startMs }
  }
  return { outcome: `${status} ${/"code":"([\w-]+)"/.exec(text)?.[1] ?? ''}`, startMs }
}
