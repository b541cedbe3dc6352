/**
 * Bounds the memory that connections hold, for each app and for the node. An app at half of its
 * limit gets no more replies until its clients have read some. At a limit, the connections that
 * hold the most are closed.
 */

import { every } from '../../base/faults.ts'
import { backgroundClock } from '../../base/time/clock.ts'
import type { RedisConfig } from '../../config/redis.ts'
import type { OnFault } from '../types.ts'

export interface Holder {
  /** Input, queued and running commands, watches and subscriptions. */
  readonly inputBytes: number
  /** Unread output. A message counts for each of its subscribers here, and once for the app. */
  readonly backlogBytes: number
  /** How long the client has taken none of its output. */
  readonly stalledMs: number
  /** Closes the connection, and releases what it holds at once. */
  evict(reason: string): void
}

type Limits = Pick<RedisConfig, 'appBufferBytes' | 'nodeBufferBytes'>

export interface BuffersDeps {
  readonly limits: Limits
  readonly onEvicted: (appId: string, connections: number, reason: string) => void
  readonly onFault: OnFault
}

/** While an app's replies wait, a client may read nothing for this long. */
const stalledMsMax = 2000
/** Closing connections makes some room, so that the next byte does not close another. */
const keptShare = 0.9

export class AppBuffers {
  readonly appId: string
  readonly holders = new Set<Holder>()
  bytes = 0
  outputBytes = 0
  readonly #node: Buffers
  readonly #deps: BuffersDeps
  #waiting: (() => void)[] = []
  #timer: Disposable | undefined

  constructor(appId: string, node: Buffers, deps: BuffersDeps) {
    this.appId = appId
    this.#node = node
    this.#deps = deps
  }

  /** Connections should not read ahead. */
  get isCrowded(): boolean {
    return this.bytes > this.#deps.limits.appBufferBytes / 4
  }

  /** Otherwise the app's commands wait until clients have read some replies. */
  get hasRoom(): boolean {
    return this.outputBytes <= this.#deps.limits.appBufferBytes / 2
  }

  /** A negative number releases bytes. */
  chargeInput(bytes: number): void {
    this.bytes += bytes
    this.#node.bytes += bytes
  }

  chargeOutput(bytes: number): void {
    this.outputBytes += bytes
    this.chargeInput(bytes)
  }

  /** Calls `run` once there is room for more replies. */
  whenRoom(run: () => void): void {
    if (this.hasRoom) return run()
    this.#waiting.push(run)
    this.#timer ??= every(
      backgroundClock,
      'evicting stalled Redis clients',
      stalledMsMax / 8,
      this.#evictStalled,
    )
  }

  /** Acts on the charges so far. It may close any connection. */
  settle(): void {
    const { appBufferBytes, nodeBufferBytes } = this.#deps.limits
    if (this.bytes > appBufferBytes) {
      const reason = `the app's connections hold over ${appBufferBytes} bytes (FND_REDIS_MAX_APP_BUFFERS)`
      this.#evict([...this.holders], reason, () => this.bytes <= appBufferBytes * keptShare)
    }
    while (this.#node.bytes > nodeBufferBytes) {
      const reason = `the node's connections hold over ${nodeBufferBytes} bytes (FND_REDIS_MAX_NODE_BUFFERS)`
      const largest = this.#node.largestApp ?? this
      const before = largest.bytes
      largest.#evict([...largest.holders], reason, () => largest.bytes <= before * keptShare)
      if (largest.bytes === before) break
    }
    if (this.#timer === undefined || !this.hasRoom) return
    this.#timer[Symbol.dispose]()
    this.#timer = undefined
    for (const run of this.#waiting.splice(0)) run()
  }

  readonly #evictStalled = (): void => {
    try {
      const behind = [...this.holders].filter(one => one.backlogBytes > 0)
      const mean = behind.reduce((sum, one) => sum + one.backlogBytes, 0) / behind.length
      // A client with little unread output is not what holds up the others.
      const stalled = behind.filter(one => one.stalledMs > stalledMsMax && one.backlogBytes >= mean)
      const reason =
        "it read nothing while unread output filled half of the app's buffers (FND_REDIS_MAX_APP_BUFFERS)"
      this.#evict(stalled, reason, () => this.hasRoom)
      this.settle()
    } catch (cause) {
      this.#deps.onFault(cause, 'Redis connection', this.appId)
    }
  }

  #evict(holders: Holder[], reason: string, isEnough: () => boolean): void {
    const sizeOf = (holder: Holder) => holder.inputBytes + holder.backlogBytes
    let count = 0
    for (const holder of holders.sort((a, b) => sizeOf(b) - sizeOf(a))) {
      if (isEnough()) break
      holder.evict(reason)
      count += 1
    }
    if (count > 0) this.#deps.onEvicted(this.appId, count, reason)
  }
}

export class Buffers {
  bytes = 0
  readonly #deps: BuffersDeps
  readonly #apps = new Map<string, AppBuffers>()

  constructor(deps: BuffersDeps) {
    this.#deps = deps
  }

  /** The connections that have not authenticated count as the app `''`. */
  of(appId: string): AppBuffers {
    let app = this.#apps.get(appId)
    if (app === undefined) {
      app = new AppBuffers(appId, this, this.#deps)
      this.#apps.set(appId, app)
    }
    return app
  }

  get largestApp(): AppBuffers | undefined {
    let largest: AppBuffers | undefined
    for (const app of this.#apps.values()) if (app.bytes > (largest?.bytes ?? 0)) largest = app
    return largest
  }
}
