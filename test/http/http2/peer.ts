/** A client that sends single frames to an HTTP/2 connection in memory. */
import { expect } from 'bun:test'
import { buffers } from '../../../src/base/buffers.ts'
import { sweepMs } from '../../../src/http/server/connections.ts'
import { Http2Connection } from '../../../src/http/server/http2/connection.ts'
import {
  encodeFrame,
  encodeSettings,
  errorCodes,
  frameTypes,
  preface,
  uint32,
} from '../../../src/http/server/http2/frames.ts'
import { HpackDecoder } from '../../../src/http/server/http2/hpack.ts'
import type { Handler } from '../../../src/http/server/response.ts'
import { MemoryTransport, nextTurn } from '../memory-transport.ts'

export type Pairs = [string, string][]
export const get: Pairs = [
  [':method', 'GET'],
  [':scheme', 'https'],
  [':path', '/'],
]

export const never: Handler = () => new Promise(() => {})
export const responseOf = (body: Uint8Array) => ({ status: 200, lines: '', body, length: 0 })

function literal(text: string): number[] {
  const rest = text.length - 127
  const length = rest < 0 ? [text.length] : [127, rest | 128, rest >> 7]
  return [...length, ...Buffer.from(text, 'latin1')]
}

/** With `kind` 64, the fields enter the table. */
export const block = (pairs: Pairs, kind = 0) =>
  Buffer.from(pairs.flatMap(([name, value]) => [kind, ...literal(name), ...literal(value)]))
export const headers = (id: number, pairs = get, isEnd = true) =>
  encodeFrame(frameTypes.headers, isEnd ? 5 : 4, id, block(pairs))
export const data = (id: number, bytes: Uint8Array, isEnd = false) =>
  encodeFrame(frameTypes.data, isEnd ? 1 : 0, id, bytes)
export const windowUpdate = (id: number, bytes: number) =>
  encodeFrame(frameTypes.windowUpdate, 0, id, uint32(bytes))
export const reset = (id: number) => encodeFrame(frameTypes.reset, 0, id, uint32(8))

const errorName = (code: number) => Object.entries(errorCodes).find(one => one[1] === code)?.[0]

const peers: Peer[] = []
/** What other test files of this process had left when the first of these connections opened. */
let bytesBefore = Infinity

/** Closes all connections, which must return their buffers. */
export function closePeers(): void {
  for (const peer of peers.splice(0)) peer.destroy()
  expect(buffers.bytesOf('')).toBeLessThanOrEqual(bytesBefore)
}

export class Peer extends MemoryTransport {
  readonly errors: unknown[] = []
  readonly connection: Http2Connection
  readonly frames: { type: number; flags: number; id: number; payload: Buffer }[] = []
  /** While set, the socket is full, and what is written is read only afterwards. */
  #stall: PromiseWithResolvers<void> | undefined
  readonly unread: Uint8Array[] = []

  constructor(handle: Handler, idleMs = 0) {
    super()
    const onError = (error: unknown) => this.errors.push(error)
    const server = { handle, onError, idleMs, headBytesMax: 16_384, isStopping: false }
    this.connection = new Http2Connection({ ...server, connections: new Set() }, this, '')
    if (peers.push(this) === 1) bytesBefore = buffers.bytesOf('')
    this.feed(preface, encodeSettings([]))
  }

  feed(...frames: Uint8Array[]): void {
    if (this.state === 'open') this.connection.data(Buffer.concat(frames))
  }

  /** Sends frames, and waits until the server has nothing more to do. */
  async exchange(...frames: Uint8Array[]): Promise<void> {
    this.feed(...frames)
    for (let quiet = 0; quiet < 3;) {
      const before = this.frames.length
      await nextTurn()
      const isReading = this.isPaused && this.state === 'open'
      quiet = before === this.frames.length && !isReading ? quiet + 1 : 0
    }
  }

  /** Lets time pass for the server's timeouts. */
  async wait(seconds: number): Promise<void> {
    for (let ms = 0; ms < seconds * 1000; ms += sweepMs) this.connection.sweep()
    await this.exchange()
  }

  stall(isStalled: boolean): void {
    const stall = this.#stall
    this.#stall = isStalled ? (stall ?? Promise.withResolvers()) : undefined
    if (isStalled) return
    for (const bytes of this.unread.splice(0)) this.#read(Buffer.from(bytes))
    stall?.resolve()
  }

  override drained(): Promise<void> | undefined {
    return this.unread.length > 0 ? this.#stall?.promise : undefined
  }

  override write(_: string, bytes: Uint8Array = new Uint8Array()): void {
    if (this.state !== 'open') return
    if (this.#stall === undefined) this.#read(Buffer.from(bytes))
    else this.unread.push(bytes)
  }

  #read(bytes: Buffer): void {
    for (let at = 0; at < bytes.length; at += 9 + bytes.readUIntBE(at, 3)) {
      const payload = bytes.subarray(at + 9, at + 9 + bytes.readUIntBE(at, 3))
      const [type = 0, flags = 0] = bytes.subarray(at + 3)
      this.frames.push({ type, flags, id: bytes.readUInt32BE(at + 5), payload })
    }
  }

  payloads(type: keyof typeof frameTypes, id = 0): Buffer[] {
    const own = this.frames.filter(frame => frame.type === frameTypes[type] && frame.id === id)
    return own.map(({ payload }) => payload)
  }

  granted(id: number): number {
    return this.payloads('windowUpdate', id).reduce((sum, one) => sum + one.readUInt32BE(), 0)
  }

  /** The error of the connection, or else the status and error of a stream. */
  outcome(id = 1): string | undefined {
    const code = this.payloads('goAway').at(-1)?.readUInt32BE(4)
    if (code) return `${this.state} ${errorName(code)}`
    const [reset] = this.payloads('reset', id)
    const [head] = this.payloads('headers', id)
    const status = head && new HpackDecoder().decode(head, 0, head.length, 1e6)[0]?.value
    return reset ? `${status ?? ''} reset ${errorName(reset.readUInt32BE())}`.trim() : status
  }
}
