/**
 * Transfers with nodes of protocol 1 (fnd 0.1.0), so that clusters can be upgraded node by node.
 * Each transfer has its own connection, with TCP backpressure: the sender holds one chunk, the
 * reader at most `bufferBytesMax`, and the rest waits in the kernels. Each side sends a keepalive
 * every few seconds, to distinguish a slow peer from a dead one.
 */

import { FndError } from '../../../base/errors.ts'
import { every } from '../../../base/faults.ts'
import * as is from '../../../base/shape.ts'
import { systemClock } from '../../../base/time/clock.ts'
import type { NodeId } from '../../../raft/core/types.ts'
import { dial, type LocalNode, unreachable } from '../connection.ts'
import { decodeFailure, encodeFailure, fndErrorOf } from '../failure.ts'
import { decodeJson, type FrameKind, frameKinds, jsonFrame, makeFrame } from '../frames.ts'
import { noHandlerError } from '../handlers.ts'
import type { Link } from '../transport.ts'
import type { PeerHandlers } from '../types.ts'

const chunkBytesMax = 256 * 1024
/** Size limit of the JSON of a head or a response. */
const streamFrameBytesMax = 1024 * 1024
/** Receiving pauses when this many bytes are unread. */
const bufferBytesMax = 1024 * 1024

const keepaliveMs = 5000
/** The peer counts as dead when no byte arrives for this long while this side is reading. */
const idleTimeoutMs = 30_000

/** One end of a stream: both can send and receive a body, a response and a failure. */
class StreamEnd {
  readonly #link: Link
  readonly #peerName: string
  readonly #keepaliveTimer: Disposable
  #chunks: Uint8Array[] = []
  #bufferedBytes = 0
  #isPaused = false
  #isEnded = false
  #error: FndError | undefined
  #response: { readonly value: unknown } | undefined
  /** Wake the task that waits for input, and the one that waits for a chunk to be sent. */
  #wake: (() => void) | undefined
  #wakeSender: (() => void) | undefined
  #isDiscarding = false
  #idleTicks = 0

  constructor(link: Link, peerName: string) {
    this.#link = link
    this.#peerName = peerName
    link.reader.sizeMax = streamFrameBytesMax
    link.end = {
      frame: (kind, payload) => this.#receive(kind, payload),
      closed: reason => this.#fail(reason ?? 'it closed the connection'),
      drained: () => this.#wakeSender?.(),
    }
    this.#keepaliveTimer = every(systemClock, 'keeping a transfer alive', keepaliveMs, () =>
      this.#tick(),
    )
  }

  #receive(kind: FrameKind, payload: Uint8Array): void {
    this.#idleTicks = 0
    if (kind === frameKinds.alive) return
    if (kind === frameKinds.chunk && !this.#isEnded) {
      if (this.#isDiscarding) return
      this.#chunks.push(payload)
      this.#bufferedBytes += payload.length
      if (this.#bufferedBytes > bufferBytesMax) {
        this.#isPaused = true
        this.#link.pause()
      }
    } else if (kind === frameKinds.end) {
      this.#isEnded = true
    } else if (kind === frameKinds.result) {
      this.#response = { value: decodeJson(payload) }
    } else if (kind === frameKinds.failure) {
      this.#error ??= decodeFailure(payload)
    } else {
      this.#link.destroy('it sent an unexpected frame')
    }
    this.#wake?.()
    if (this.isBroken) this.#wakeSender?.()
  }

  #tick(): void {
    // A paused reader receives no keepalives either.
    this.#idleTicks = this.#isPaused ? 0 : this.#idleTicks + 1
    if (this.#idleTicks * keepaliveMs > idleTimeoutMs)
      return this.#link.destroy('it stopped responding')
    if (this.#link.pendingBytes === 0) this.#link.write(makeFrame(frameKinds.alive))
  }

  #fail(reason: string): void {
    this.#keepaliveTimer[Symbol.dispose]()
    this.#error ??= new FndError('peer-outcome-unknown', { detail: `${this.#peerName}: ${reason}` })
    this.#wake?.()
    this.#wakeSender?.()
  }

  /** Resolves when the next frame arrives. */
  #nextFrame(): Promise<void> {
    return new Promise(resolve => {
      this.#wake = () => {
        this.#wake = undefined
        resolve()
      }
    })
  }

  /** The peer's response. Rejects with its failure, or when the connection is lost. */
  async readResponse(): Promise<unknown> {
    while (this.#response === undefined) {
      if (this.#error !== undefined) throw this.#error
      await this.#nextFrame()
    }
    return this.#response.value
  }

  /** Whether the other side has failed or is gone, so that further sending is pointless. */
  get isBroken(): boolean {
    return this.#error !== undefined || this.#response !== undefined || !this.#link.isOpen
  }

  /**
   * The incoming body. A consumer that stops early may still respond, so the rest is received and
   * discarded until the sender has read that response.
   */
  async *body(): AsyncGenerator<Uint8Array> {
    try {
      while (true) {
        const chunk = this.#chunks.shift()
        if (chunk !== undefined) {
          this.#bufferedBytes -= chunk.length
          if (this.#isPaused && this.#bufferedBytes <= bufferBytesMax / 2) {
            this.#isPaused = false
            this.#link.resume()
          }
          yield chunk
        } else if (this.#isEnded) {
          // Checked before the error, since a sender closes the connection when it is done.
          return
        } else if (this.#error !== undefined) {
          throw this.#error
        } else {
          await this.#nextFrame()
        }
      }
    } finally {
      this.#isDiscarding = true
      this.#chunks = []
      this.#isPaused = false
      this.#link.resume()
    }
  }

  /** Sends a body to its end. Stops early when nobody reads it any more. */
  async send(body: AsyncIterable<Uint8Array>): Promise<void> {
    for await (const piece of body) {
      for (let at = 0; at < piece.length; at += chunkBytesMax) {
        if (this.isBroken) return
        const chunk = piece.subarray(at, at + chunkBytesMax)
        if (!this.#link.write(makeFrame(frameKinds.chunk, chunk))) await this.#flushed()
      }
    }
    this.#link.write(makeFrame(frameKinds.end))
  }

  /** Resolves when the kernel has taken all written bytes, or the stream is over. */
  #flushed(): Promise<void> {
    if (this.isBroken || this.#link.pendingBytes === 0) return Promise.resolve()
    return new Promise(resolve => {
      this.#wakeSender = () => {
        this.#wakeSender = undefined
        resolve()
      }
    })
  }

  sendResponse(value: unknown): void {
    this.#link.write(jsonFrame(frameKinds.result, value))
  }

  sendFailure(error: FndError): void {
    this.#link.write(makeFrame(frameKinds.failure, encodeFailure(error)))
  }

  /** Closes gracefully, after pending writes. */
  close(): void {
    this.#keepaliveTimer[Symbol.dispose]()
    this.#link.close()
  }

  destroy(): void {
    this.#link.destroy()
  }
}

export interface StreamTarget {
  readonly self: LocalNode
  readonly nodeId: NodeId
  readonly address: string
}

async function open(
  target: StreamTarget,
  begin: { readonly kind: 'upload' | 'download'; readonly method: string; readonly head: unknown },
): Promise<StreamEnd> {
  const peerName = `node ${target.nodeId}`
  let end: StreamEnd | undefined
  const dialed = await dial(target.self, {
    address: target.address,
    nodeId: target.nodeId,
    purpose: 'stream',
    onReady: link => {
      end = new StreamEnd(link, peerName)
      link.write(jsonFrame(frameKinds.begin, begin))
    },
  })
  if (!dialed.ok) throw unreachable(peerName, dialed.reason)
  if (end === undefined) throw unreachable(peerName, 'no connection')
  return end
}

export async function upload(
  target: StreamTarget,
  method: string,
  head: unknown,
  body: AsyncIterable<Uint8Array>,
): Promise<unknown> {
  const end = await open(target, { kind: 'upload', method, head })
  try {
    await end.send(body)
    return await end.readResponse()
  } finally {
    end.destroy()
  }
}

export async function download(
  target: StreamTarget,
  method: string,
  head: unknown,
): Promise<{ head: unknown; body: AsyncIterable<Uint8Array> }> {
  const end = await open(target, { kind: 'download', method, head })
  try {
    return { head: await end.readResponse(), body: readAndClose(end) }
  } catch (error) {
    end.destroy()
    throw error
  }
}

async function* readAndClose(end: StreamEnd): AsyncGenerator<Uint8Array> {
  try {
    yield* end.body()
  } finally {
    end.destroy()
  }
}

export interface StreamServerDeps {
  readonly from: NodeId
  readonly handlers: PeerHandlers
  readonly onBug: (error: unknown) => void
}

/** The server side: serves one upload or download, which the first frame names. */
export function serveStream(deps: StreamServerDeps, link: Link): void {
  link.reader.sizeMax = streamFrameBytesMax
  link.end = {
    closed: () => undefined,
    frame: (kind, payload) => {
      const begin = is.fieldsOf(decodeJson(payload))
      const { method, head } = begin
      if (kind !== frameKinds.begin || typeof method !== 'string') {
        return link.destroy('its first frame was not a transfer request')
      }
      const end = new StreamEnd(link, `node ${deps.from}`)
      const isUpload = begin.kind === 'upload'
      void (isUpload ? serveUpload : serveDownload)(deps, end, { method, head })
        .catch(error => end.sendFailure(fndErrorOf(error, deps.onBug)))
        .finally(() => end.close())
    },
  }
}

interface TransferRequest {
  readonly method: string
  readonly head: unknown
}

async function serveUpload(
  { handlers, from }: StreamServerDeps,
  end: StreamEnd,
  { method, head }: TransferRequest,
): Promise<void> {
  const { uploads } = handlers
  const handler = Object.hasOwn(uploads, method) ? uploads[method] : undefined
  if (handler === undefined) throw noHandlerError(handlers, method)
  end.sendResponse(await handler({ from, method, head }, end.body()))
}

async function serveDownload(
  { handlers, from }: StreamServerDeps,
  end: StreamEnd,
  { method, head }: TransferRequest,
): Promise<void> {
  const { downloads } = handlers
  const handler = Object.hasOwn(downloads, method) ? downloads[method] : undefined
  if (handler === undefined) throw noHandlerError(handlers, method)
  const response = await handler({ from, method, head })
  end.sendResponse(response.head)
  await end.send(response.body)
}
