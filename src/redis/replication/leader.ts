/** Keeps an epoch running for as long as this node leads and Redis is in use. */

import { backoffMs } from '../../base/time/backoff.ts'
import type { Member } from '../../raft/driver.ts'
import { toBuffer } from '../../store/redis/codec.ts'
import { encodeRedisEntry, noBatch } from '../../store/redis/entry.ts'
import { Epoch, type EpochDeps } from './epoch.ts'
import { type Channel, decodeHello } from './messages.ts'
import { hasSpacesKey } from './rows/spaces.ts'

export interface LeaderDeps extends EpochDeps {
  readonly nodeId: number
  readonly member: Pick<Member, 'propose' | 'read' | 'role' | 'onChange'>
}

/** The delay before the next epoch doubles while epochs end soon after they begin. */
const retryMs = { min: 20, max: 1000 }

export class Leader {
  readonly #deps: LeaderDeps
  readonly #unsubscribe: () => void
  #epoch: Epoch | undefined
  #hasApps: boolean
  #isBeginning = false
  #isClosed = false
  #failed = noBatch
  #failures = 1
  #begunMs = 0
  #cancelRetry: (() => void) | undefined

  constructor(deps: LeaderDeps) {
    this.#deps = deps
    this.#hasApps = deps.apps().size > 0
    this.#unsubscribe = deps.member.onChange(() => this.#reconcile())
    this.#reconcile()
  }

  get isRunning(): boolean {
    return this.#epoch !== undefined
  }

  /** See `Epoch.nowMs`. */
  get nowMs(): number | undefined {
    return this.#epoch?.nowMs
  }

  /** Must be called while the change is applied, so that no later batch sees the old apps. */
  appsChanged(): void {
    this.#hasApps = this.#deps.apps().size > 0
    this.#epoch?.appsChanged()
    this.#deps.scheduler.soon(() => this.#reconcile())
  }

  /** A repair has replaced the file that the executor reads. Another epoch follows. */
  endEpoch(): void {
    this.#epoch?.end()
  }

  /** Serves a connection from a node, which may be this one. Returns the receiving end. */
  accept(back: Channel): Channel {
    let stream: Channel | undefined
    let hasHello = false
    return {
      send: message => {
        if (hasHello) return stream?.send(message)
        hasHello = true
        try {
          stream = this.#epoch?.open(decodeHello(message), back)
        } catch (cause) {
          this.#deps.onFault(cause, 'Redis replication')
        }
        if (stream === undefined) back.close()
      },
      close: () => stream?.close(),
    }
  }

  close(): void {
    this.#isClosed = true
    this.#unsubscribe()
    this.#epoch?.end()
    this.#cancelRetry?.()
  }

  get #isWanted(): boolean {
    const { member, db } = this.#deps
    if (this.#isClosed || member.role !== 'leader') return false
    return this.#hasApps || db.get(hasSpacesKey) !== undefined
  }

  #reconcile(): void {
    try {
      if (!this.#isWanted) this.#epoch?.end()
      else if (this.#epoch === undefined) this.#begin()
      else if (this.#epoch.number !== this.#deps.db.position.epoch) this.#epoch.end()
    } catch (cause) {
      this.#isBeginning = false
      this.#deps.onFault(cause, 'Redis replication')
      this.#retryLater()
    }
  }

  /** Once the entry is applied, so is everything before it, and older epochs can add nothing. */
  #begin(): void {
    if (this.#isBeginning || this.#cancelRetry !== undefined) return
    const { member, db, nodeId, scheduler } = this.#deps
    this.#isBeginning = true
    this.#begunMs = scheduler.monotonicMs()
    const entry = encodeRedisEntry({ type: 'begin', leader: nodeId, failed: this.#failed })
    member.propose(toBuffer(entry), (_error, applied) => {
      this.#isBeginning = false
      try {
        if (applied?.index === db.position.epoch && this.#isWanted) return this.#startEpoch()
      } catch (cause) {
        this.#deps.onFault(cause, 'Redis executor')
      }
      this.#retryLater()
    })
  }

  #startEpoch(): void {
    this.#epoch = new Epoch(this.#deps, failed => {
      this.#epoch = undefined
      this.#failed = failed
      this.#retryLater()
    })
    this.#epoch.appsChanged()
  }

  #retryLater(): void {
    if (this.#isClosed || this.#deps.member.role !== 'leader') return
    this.#cancelRetry?.()
    const { scheduler } = this.#deps
    const wasBrief = scheduler.monotonicMs() - this.#begunMs < retryMs.max
    this.#failures = wasBrief ? this.#failures + 1 : 1
    this.#cancelRetry = scheduler.after(backoffMs(this.#failures, retryMs.min, retryMs.max), () => {
      this.#cancelRetry = undefined
      this.#reconcile()
    })
  }
}
