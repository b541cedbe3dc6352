/**
 * Holds the queue and the schedules of a cluster that was replaced while it was down or had no
 * majority. After such a time, they first wait until the leader has looked at the bucket.
 *
 * A cluster that was running is never held, so that a mistaken drill cannot stop production.
 */
import { readFileSync, statSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { tryParseJson } from '../base/parse/json-text.ts'
import * as is from '../base/shape.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import { isSystemError } from '../linux/errors.ts'

/**
 * The file's time of modification is the last time at which the node knew a leader. The file lists
 * the last downtimes, because the node may restart again before the bucket can be read.
 */
const fileName = 'offsite-heartbeat'
const isDowntimes = is.array(is.tuple(is.number, is.number))
const downtimesMax = 100
/** A shorter time without a leader is an election. */
const leaderlessMsMax = 15_000
/** A store that is down must not keep jobs from running. */
const waitMsMax = 10_000

export class QueueHold {
  /** Called when `isOn` may have changed. */
  onChange: (() => void) | undefined
  readonly #cluster: Pick<ClusterParts, 'store' | 'clock'>
  readonly #path: string
  #downtimes: is.Infer<typeof isDowntimes> = []
  /** Undefined until the node has run with off-site backups. */
  #aliveMs: number | undefined
  #isDown = true
  #isSaved = false
  #isWaiting: boolean
  #waitEndMs = Infinity
  #isHeld: boolean

  constructor(cluster: Pick<ClusterParts, 'store' | 'clock'>, dataDir: string) {
    const { store } = cluster
    this.#cluster = cluster
    this.#path = join(dataDir, fileName)
    ignoringDiskErrors(() => {
      this.#aliveMs = statSync(this.#path).mtimeMs
      const stored = tryParseJson(readFileSync(this.#path, 'utf8'))
      if (isDowntimes(stored)) this.#downtimes = stored
    })
    this.#isWaiting = this.#aliveMs !== undefined && this.#isOwner
    this.#isHeld = store.state.isHeldAsReplaced()
    store.onTable('offsite', () => {
      this.#isHeld = store.state.isHeldAsReplaced()
      this.onChange?.()
    })
  }

  get isOn(): boolean {
    return this.#isWaiting || this.#isHeld
  }

  /** While it waits for a look at the bucket, `advance` must be called often. */
  get isWaiting(): boolean {
    return this.#isWaiting
  }

  /** Other members may have kept the cluster up. */
  wasDownAt(atMs: number): boolean {
    if (this.#isDown && atMs > (this.#aliveMs ?? Infinity)) return true
    return this.#downtimes.some(([fromMs, toMs]) => atMs > fromMs && atMs < toMs)
  }

  /** Call it every few seconds while off-site backups are enabled. */
  advance(): void {
    const { store, clock } = this.#cluster
    const nowMs = clock.nowMs()
    if (store.member.lead === 0) {
      if (this.#isDown || nowMs - (this.#aliveMs ?? nowMs) <= leaderlessMsMax) return
      this.#isDown = true
      this.#isWaiting = this.#isOwner
      return
    }
    if (this.#isDown) {
      const downtime = [this.#aliveMs ?? nowMs, nowMs] as const
      this.#downtimes = [...this.#downtimes, downtime].slice(-downtimesMax)
      this.#isSaved = false
      this.#isDown = false
      this.#waitEndMs = clock.monotonicMs() + waitMsMax
    }
    // A follower waits too, because it may become the leader before the first one has looked.
    if (clock.monotonicMs() > this.#waitEndMs) this.endWait()
    this.recordHeartbeat()
  }

  endWait(): void {
    if (!this.#isWaiting) return
    this.#isWaiting = false
    this.onChange?.()
  }

  recordHeartbeat(): void {
    if (this.#isDown) return
    const now = new Date(this.#cluster.clock.nowMs())
    this.#aliveMs = now.getTime()
    ignoringDiskErrors(() => {
      if (!this.#isSaved) writeFileSync(this.#path, JSON.stringify(this.#downtimes))
      this.#isSaved = false
      utimesSync(this.#path, now, now)
      this.#isSaved = true
    })
  }

  get #isOwner(): boolean {
    const { state, identity } = this.#cluster.store
    return state.offsite()?.settings.clusterId === identity.clusterId
  }
}

/** The file may be missing, and a failing disk has a warning of its own. */
function ignoringDiskErrors(work: () => void): void {
  try {
    work()
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
  }
}
