/**
 * The batches that wait for the executor, by app. The app that has used the least time goes next,
 * and time that an app did not ask for is not saved up (start-time fair queueing).
 */
import type { Batch } from './messages.ts'

export interface Queued {
  readonly stream: number
  readonly batch: Batch
  /** The client has disconnected, so its watch and its wait end once the batch has run. */
  hasLeft: boolean
}

/** What is sent to a node for one app, until the node has confirmed that it has room for more. */
interface ReplyWindow {
  bytes: number
  parked: Queued[]
}

const windowBytes = 4 * 2 ** 20
/** The clients' nodes bound the other batches. */
const abandonedBytesMax = 32 * 2 ** 20

export class AppQueue {
  readonly appId: string
  /** The executor's time that the app has used, on a scale that all apps share. */
  usedMs = 0
  /** How long its last batch took. */
  lastMs = 0
  #batches: Queued[] = []
  /** By stream. */
  readonly #windows = new Map<number, ReplyWindow>()
  #abandonedBytes = 0

  constructor(appId: string) {
    this.appId = appId
  }

  get hasBatches(): boolean {
    return this.#batches.length > 0
  }

  add(stream: number, batch: Batch): void {
    this.#batches.push({ stream, batch, hasLeft: false })
  }

  /** Queues the rest of a cut batch: behind other sessions, and before its own later batches. */
  addRest(stream: number, rest: Batch): void {
    const isOwn = (one: Queued) => one.batch.session === rest.session && one.stream === stream
    this.#batches = [
      ...this.#batches.filter(one => !isOwn(one)),
      { stream, batch: rest, hasLeft: false },
      ...this.#batches.filter(isOwn),
    ]
  }

  /** Returns the first batch whose node has room for replies. */
  take(): Queued | undefined {
    for (let next = this.#batches.shift(); next !== undefined; next = this.#batches.shift()) {
      if (this.isPaused(next.stream)) this.#windows.get(next.stream)?.parked.push(next)
      else {
        if (next.hasLeft) this.#abandonedBytes -= bytesOf(next.batch)
        return next
      }
    }
    return undefined
  }

  isPaused(stream: number): boolean {
    return (this.#windows.get(stream)?.bytes ?? 0) >= windowBytes
  }

  /** Returns true if these bytes pause the stream, whose node must then be asked to resume it. */
  countReply(stream: number, bytes: number): boolean {
    const window = this.#windows.get(stream) ?? { bytes: 0, parked: [] }
    if (window.bytes >= windowBytes) return false
    if (window.bytes === 0) this.#windows.set(stream, window)
    window.bytes += bytes
    return window.bytes >= windowBytes
  }

  resume(stream: number): void {
    this.#batches = [...(this.#windows.get(stream)?.parked ?? []), ...this.#batches]
    this.#windows.delete(stream)
  }

  /**
   * Returns true if the session has a batch that will still run. Only its first may, since a later
   * one could depend on a watch that has ended by then.
   */
  leave(stream: number, session: number): boolean {
    const isOwn = (one: Queued) => one.batch.session === session && one.stream === stream
    const window = this.#windows.get(stream)
    const first = window?.parked.find(isOwn) ?? this.#batches.find(isOwn)
    if (first === undefined) return false
    if (!first.hasLeft && this.#abandonedBytes < abandonedBytesMax) {
      first.hasLeft = true
      this.#abandonedBytes += bytesOf(first.batch)
    }
    const isKept = (one: Queued) => one.hasLeft || !isOwn(one)
    this.#batches = this.#batches.filter(isKept)
    if (window !== undefined) window.parked = window.parked.filter(isKept)
    return first.hasLeft
  }

  endStream(stream: number): void {
    this.resume(stream)
    for (const one of this.#batches) {
      if (one.stream === stream && one.hasLeft) this.#abandonedBytes -= bytesOf(one.batch)
    }
    this.#batches = this.#batches.filter(one => one.stream !== stream)
  }
}

export class AppQueues {
  readonly #all = new Map<string, AppQueue>()
  /** The apps that may have work. */
  readonly #active = new Set<AppQueue>()
  /** The `usedMs` that the app that ran last had before. */
  #floorMs = 0

  get all(): Iterable<AppQueue> {
    return this.#all.values()
  }

  /** Returns the app's queue, and lets it take part in `next`. */
  activate(appId: string): AppQueue {
    let app = this.#all.get(appId)
    if (app === undefined) {
      app = new AppQueue(appId)
      this.#all.set(appId, app)
    }
    app.usedMs = Math.max(app.usedMs, this.#floorMs)
    this.#active.add(app)
    return app
  }

  /** Returns the app that runs next, among those that have work. */
  next(hasWork: (app: AppQueue) => boolean): AppQueue | undefined {
    let least: AppQueue | undefined
    for (const app of this.#active) {
      if (!hasWork(app)) this.#active.delete(app)
      else if (least === undefined || app.usedMs < least.usedMs) least = app
    }
    return least
  }

  charge(app: AppQueue, elapsedMs: number): void {
    this.#floorMs = Math.max(this.#floorMs, app.usedMs)
    app.usedMs += elapsedMs
    app.lastMs = elapsedMs
  }
}

function bytesOf({ requests }: Batch): number {
  let bytes = 0
  for (const request of requests) {
    for (const args of 'command' in request ? [request.command] : request.transaction) {
      for (const argument of args) bytes += argument.length + 16
    }
  }
  return bytes
}
