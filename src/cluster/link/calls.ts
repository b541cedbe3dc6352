/**
 * A persistent, multiplexed connection to a peer. Small requests and their answers are handled
 * here, streamed ones in `requests-{in,out}.ts`. Errors tell the caller whether a request may have
 * been received, since only otherwise is a retry safe.
 */
import { FndError } from '../../errors.ts'
import type { NodeId } from '../../raft/types.ts'
import { dial, type Self, unreachable } from './connection.ts'
import type { Service } from './exchange-frames.ts'
import { failureFrom, failureOf, fndErrorOf } from './failure.ts'
import { frameKinds, headFrame, makeFrame, splitHead } from './frames.ts'
import { exchangesFrom, type Hello } from './hello.ts'
import { IncomingRequests, type ServedHandler } from './requests-in.ts'
import { type Asked, type Asker, OutgoingRequests } from './requests-out.ts'
import type { Link } from './transport.ts'
import { callBytesMax, type PeerHandlers } from './types.ts'

export const callTimeoutMsDefault = 10_000
const readGraceMs = 100

/** Head and body, plus framing. */
export const callFrameBytesMax = callBytesMax + 64 * 1024

/** Limit of the bytes queued for a slow peer or network. */
const queueBytesMax = 64 * 1024 * 1024

/** Limits of one peer's requests in progress here; beyond the bytes, reading pauses. */
const runningMax = 1024
const runningBytesMax = 32 * 1024 * 1024

export interface CallAnswer {
  readonly head: unknown
  readonly body: Uint8Array
}

interface Waiting {
  readonly resolve: (answer: CallAnswer) => void
  readonly reject: (error: FndError) => void
  readonly timer: Timer
}

export interface CallLinkOptions {
  readonly self: Self
  readonly nodeId: NodeId
  readonly address: () => string
  /** Called when the link becomes usable for exchanges, or stops being so. */
  readonly onReady?: (isReady: boolean) => void
  readonly onNonsense: (what: string) => void
}

/** The calling end. Connects when asked to or at the first call, and again after a failure. */
export class CallLink {
  readonly #options: CallLinkOptions
  readonly #what: string
  readonly #waiting = new Map<number, Waiting>()
  #link: Link | undefined
  #opening: Promise<Link> | undefined
  #lastId = 0
  #isStopped = false
  #asking: OutgoingRequests | undefined

  constructor(options: CallLinkOptions) {
    this.#options = options
    this.#what = `node ${options.nodeId}`
  }

  async call(
    method: string,
    head: unknown,
    options: { readonly body?: Uint8Array; readonly timeoutMs?: number },
  ): Promise<CallAnswer> {
    const { body = new Uint8Array(0), timeoutMs = callTimeoutMsDefault } = options
    const deadlineMs = performance.now() + timeoutMs
    const id = this.#lastId < 0xffff_ffff ? this.#lastId + 1 : 1
    this.#lastId = id
    const frame = headFrame(frameKinds.request, idBytes(id), { method, head }, body)
    if (frame.length > callFrameBytesMax) throw new FndError('request-too-large')
    const link = this.#link ?? (await this.#openBefore(deadlineMs))
    if (link.pendingBytes + frame.length > queueBytesMax) {
      throw unreachable(this.#what, 'too many requests wait for it')
    }
    return this.#send(link, id, frame, deadlineMs)
  }

  /** Returns undefined, and never calls `asker`, if the link is not usable now. */
  ask(service: Service, asker: Asker): Asked | undefined {
    return this.#asking?.ask(service, asker)
  }

  /** Resolves once connected, with whether the peer supports exchanges. */
  async connect(): Promise<boolean> {
    if (this.#link === undefined) await this.#openBefore(performance.now() + callTimeoutMsDefault)
    return this.#asking !== undefined
  }

  /** Closes the connection, which fails all pending requests. */
  drop(reason: string): void {
    this.#link?.destroy(reason)
  }

  reject(what: string): void {
    this.#link?.reject(what)
  }

  /** Like `stop`, after pending exchanges have ended. For a peer that was removed. */
  async retire(): Promise<void> {
    this.#isStopped = true
    await this.#asking?.retire()
    this.drop('it is a member no more')
  }

  stop(): void {
    this.#isStopped = true
    this.drop('this node is stopping')
  }

  #send(link: Link, id: number, frame: Uint8Array, deadlineMs: number): Promise<CallAnswer> {
    const sentMs = performance.now()
    return new Promise((resolve, reject) => {
      if (!link.isOpen) return reject(unreachable(this.#what, 'the connection was lost'))
      const timer = setTimeout(() => {
        this.#waiting.delete(id)
        reject(outcomeUnknown(this.#what, 'no answer in time'))
        // Without a sign of life since then the connection may lead nowhere: do not use it again.
        // Checked a little later, since after a pause of this process there may be unread input.
        setTimeout(() => {
          if (link.lastHeardMs < sentMs) link.destroy('it has gone silent')
        }, readGraceMs)
      }, deadlineMs - sentMs)
      this.#waiting.set(id, { resolve, reject, timer })
      link.writeSoon(frame)
    })
  }

  #openBefore(deadlineMs: number): Promise<Link> {
    this.#opening ??= this.#open().finally(() => {
      this.#opening = undefined
    })
    const opening = this.#opening
    return new Promise((resolve, reject) => {
      const late = () => reject(unreachable(this.#what, 'no connection in time'))
      const timer = setTimeout(late, deadlineMs - performance.now())
      opening.then(resolve, reject).finally(() => clearTimeout(timer))
    })
  }

  async #open(): Promise<Link> {
    if (this.#isStopped) throw unreachable(this.#what, 'this node is stopping')
    const { self, nodeId, address } = this.#options
    const onReady = (link: Link, hello: Hello) => this.#attach(link, hello)
    const dialed = await dial(self, { address: address(), nodeId, purpose: 'calls', onReady })
    if (!dialed.ok) throw unreachable(this.#what, dialed.reason)
    return dialed.link
  }

  #attach(link: Link, hello: Hello): void {
    if (this.#isStopped) return link.destroy()
    const onReady = this.#options.onReady ?? (() => undefined)
    const asking =
      Math.min(hello.protocolMax, this.#options.self.hello().protocolMax) < exchangesFrom
        ? undefined
        : new OutgoingRequests(link, this.#what, isSilent => onReady(!isSilent))
    this.#link = link
    link.onNonsense = this.#options.onNonsense
    this.#asking = asking
    link.reader.sizeMax = callFrameBytesMax
    link.end = {
      frame: (kind, payload) => {
        const isAnswer = kind === frameKinds.answer || kind === frameKinds.failure
        if (isAnswer && payload.length >= 4) {
          this.#settle(payload.readUInt32LE(0), kind === frameKinds.failure, payload.subarray(4))
        } else if (asking?.receive(kind, payload) !== true) {
          link.reject('what nobody asked for')
        }
      },
      drained: () => asking?.drained(),
      closed: reason => {
        this.#link = undefined
        this.#asking = undefined
        if (asking !== undefined) onReady(false)
        asking?.closed(reason ?? 'it closed the connection')
        const waiting = [...this.#waiting.values()]
        this.#waiting.clear()
        for (const { reject, timer } of waiting) {
          clearTimeout(timer)
          reject(outcomeUnknown(this.#what, reason ?? 'it closed the connection'))
        }
      },
    }
    if (asking !== undefined) onReady(true)
  }

  /** An answer that nobody waits for came too late. */
  #settle(id: number, isFailure: boolean, rest: Uint8Array): void {
    const waiting = this.#waiting.get(id)
    if (waiting === undefined) return
    this.#waiting.delete(id)
    clearTimeout(waiting.timer)
    const answer = splitHead(rest)
    if (isFailure) return waiting.reject(failureFrom(rest))
    if (answer === undefined) return waiting.reject(outcomeUnknown(this.#what, 'a bad answer'))
    waiting.resolve(answer)
  }
}

function outcomeUnknown(what: string, reason: string): FndError {
  return new FndError('peer-outcome-unknown', { detail: `${what}: ${reason}` })
}

function idBytes(id: number): Uint8Array {
  const bytes = new Uint8Array(4)
  new DataView(bytes.buffer).setUint32(0, id, true)
  return bytes
}

export interface CallServing {
  readonly from: NodeId
  readonly calls: PeerHandlers['calls']
  /** Handlers by service. */
  readonly exchanges: ReadonlyMap<number, ServedHandler>
  /** A handler failed with something other than an `FndError`. */
  readonly onBug: (error: unknown) => void
}

/** The answering end. */
export function serveCalls(serving: CallServing, link: Link): void {
  let running = 0
  let runningBytes = 0
  const adjust = () => {
    if (runningBytes + link.pendingBytes > runningBytesMax) link.pause()
    else link.resume()
  }
  const exchanges = new IncomingRequests(link, serving.from, serving.exchanges)
  link.reader.sizeMax = callFrameBytesMax
  link.end = {
    closed: reason => exchanges.closed(reason ?? 'it closed the connection'),
    chunkRead: () => exchanges.flush(),
    drained: () => {
      adjust()
      exchanges.drained()
    },
    frame: (kind, payload) => {
      if (kind !== frameKinds.request) {
        if (!exchanges.receive(kind, payload)) link.reject('a bad request')
        return
      }
      const request = splitHead(payload.subarray(4))
      const { method, head } = (request?.head ?? {}) as { method?: unknown; head?: unknown }
      if (request === undefined || typeof method !== 'string') {
        return link.reject('a bad request')
      }
      const id = Uint8Array.prototype.slice.call(payload, 0, 4)
      const fail = (error: FndError) =>
        link.writeSoon(makeFrame(frameKinds.failure, id, failureOf(error)))
      if (running >= runningMax) {
        fail(new FndError('write-overload'))
        return
      }
      running++
      runningBytes += payload.length
      if (runningBytes > runningBytesMax) adjust()
      void runCall(serving, { method, head, body: request.body })
        .then(answer => {
          const frame = headFrame(frameKinds.answer, id, answer.head, answer.body)
          if (frame.length > callFrameBytesMax) throw new FndError('request-too-large')
          link.writeSoon(frame)
        })
        .catch(error => fail(fndErrorOf(error, serving.onBug)))
        .finally(() => {
          running--
          runningBytes -= payload.length
          adjust()
        })
    },
  }
}

async function runCall(
  { calls, from }: CallServing,
  { method, head, body }: { method: string; head: unknown; body: Uint8Array },
): Promise<CallAnswer> {
  const handler = Object.hasOwn(calls, method) ? calls[method] : undefined
  if (handler === undefined) throw new FndError('peer-method-unknown', { detail: method })
  const answer = await handler({ from, method, head }, body)
  return { head: answer.head, body: answer.body ?? new Uint8Array(0) }
}
