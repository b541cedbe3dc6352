/**
 * Charges what each app's connections hold to its share of the node's buffers. An app whose output
 * fills half of that gets no more replies until its clients have read some.
 */

import { buffers, Claim } from '../../base/buffers.ts'
import { every } from '../../base/faults.ts'
import { backgroundClock } from '../../base/time/clock.ts'
import type { OnFault } from '../types.ts'
import type { AppWrites } from './write-gate.ts'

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

export interface BuffersDeps {
  readonly onEvicted: (appId: string, connections: number, reason: string) => void
  readonly onFault: OnFault
}

/** While an app's replies wait, a client may read nothing for this long. */
const stalledMsMax = 2000
/** The claim changes in steps, so that small commands do not touch it. */
const claimStepBytes = 64 * 1024

export class AppBuffers {
  readonly appId: string
  readonly holders = new Set<Holder>()
  readonly writes: AppWrites = { bytes: 0, waiting: new Set() }
  bytes = 0
  outputBytes = 0
  readonly #claim: Claim
  readonly #deps: BuffersDeps
  #waiting: (() => void)[] = []
  #timer: Disposable | undefined

  constructor(appId: string, deps: BuffersDeps) {
    this.appId = appId
    this.#claim = new Claim(this, appId)
    this.#deps = deps
  }

  /** Connections should not read ahead. */
  get isCrowded(): boolean {
    return this.bytes > buffers.appBytesMax / 4
  }

  /** Otherwise the app's commands wait until clients have read some replies. */
  get hasRoom(): boolean {
    return this.outputBytes <= buffers.appBytesMax / 2
  }

  /** A negative number releases bytes. */
  chargeInput(bytes: number): void {
    this.bytes += bytes
    this.#claim.resize(this.bytes - (this.bytes % claimStepBytes))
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

  shed(bytes: number): void {
    const reason = "the app's connections have filled its share of the buffers (FND_MAX_BUFFERS)"
    const keptBytes = this.bytes - bytes
    const count = this.#evict([...this.holders], reason, () => this.bytes <= keptBytes)
    if (count > 0) this.#deps.onEvicted(this.appId, count, reason)
    this.settle()
  }

  /** Lets waiting commands go on, if the charges so far leave room for their replies. */
  settle(): void {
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
        "it read nothing while unread output filled half of the app's buffers (FND_MAX_BUFFERS)"
      const count = this.#evict(stalled, reason, () => this.hasRoom)
      if (count > 0) this.#deps.onEvicted(this.appId, count, reason)
      this.settle()
    } catch (cause) {
      this.#deps.onFault(cause, 'Redis connection', this.appId)
    }
  }

  #evict(holders: Holder[], reason: string, isEnough: () => boolean): number {
    const sizeOf = (holder: Holder) => holder.inputBytes + holder.backlogBytes
    let count = 0
    for (const holder of holders.sort((a, b) => sizeOf(b) - sizeOf(a))) {
      if (isEnough()) break
      holder.evict(reason)
      buffers.collectSoon()
      count += 1
    }
    return count
  }
}

export class Buffers {
  readonly #deps: BuffersDeps
  readonly #apps = new Map<string, AppBuffers>()

  constructor(deps: BuffersDeps) {
    this.#deps = deps
  }

  /** The connections that have not authenticated count as the app `''`. */
  of(appId: string): AppBuffers {
    let app = this.#apps.get(appId)
    if (app === undefined) {
      app = new AppBuffers(appId, this.#deps)
      this.#apps.set(appId, app)
    }
    return app
  }
}
