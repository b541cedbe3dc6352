/**
 * Holds the queue and the schedules of a cluster that was replaced while it was down. After a
 * start, they first wait until the leader has looked at the bucket.
 *
 * A cluster that was running is never held, so that a mistaken drill cannot stop production.
 */
import { statSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ClusterParts } from '../cluster/parts.ts'
import { isSystemError } from '../linux/errors.ts'

/** Its time of modification is the last time at which the node ran with off-site backups. */
const fileName = 'offsite-heartbeat'
/** A store that is down must not keep jobs from running. */
const checkMsMax = 10_000

export class QueueHold {
  /** Called when `isOn` may have changed. */
  onChange: (() => void) | undefined
  readonly #cluster: ClusterParts
  readonly #path: string
  /** Undefined if it is unknown, or if another member has kept the cluster up. */
  #downtime: { readonly fromMs: number; readonly toMs: number } | undefined
  #isWaiting: boolean
  #isHeld: boolean
  #leadingSinceMs: number | undefined

  constructor(cluster: ClusterParts, dataDir: string) {
    const { store, clock } = cluster
    this.#cluster = cluster
    this.#path = join(dataDir, fileName)
    const fromMs = statSync(this.#path, { throwIfNoEntry: false })?.mtimeMs
    this.#downtime = fromMs === undefined ? undefined : { fromMs, toMs: clock.nowMs() }
    const isOwner = store.state.offsite()?.settings.clusterId === store.identity.clusterId
    this.#isWaiting = isOwner && this.#downtime !== undefined
    this.#isHeld = store.state.isHeldAsReplaced()
    store.onTable('offsite', () => {
      this.#isHeld = store.state.isHeldAsReplaced()
      this.onChange?.()
    })
  }

  get isOn(): boolean {
    return this.#isWaiting || this.#isHeld
  }

  /** While it waits for the first look at the bucket, `advance` must be called often. */
  get isWaiting(): boolean {
    return this.#isWaiting
  }

  wasDownAt(atMs: number): boolean {
    const downtime = this.#downtime
    return downtime !== undefined && atMs > downtime.fromMs && atMs < downtime.toMs
  }

  advance(): void {
    const { store, clock, nodeId } = this.#cluster
    const { lead } = store.member
    if (lead === 0) return
    if (lead !== nodeId) this.#downtime = undefined
    this.#leadingSinceMs ??= clock.monotonicMs()
    if (lead !== nodeId || clock.monotonicMs() - this.#leadingSinceMs > checkMsMax) this.endWait()
  }

  endWait(): void {
    if (!this.#isWaiting) return
    this.#isWaiting = false
    this.onChange?.()
  }

  recordHeartbeat(): void {
    const now = new Date(this.#cluster.clock.nowMs())
    try {
      writeFileSync(this.#path, '', { flag: 'a' })
      utimesSync(this.#path, now, now)
    } catch (cause) {
      // A failing disk has a warning of its own.
      if (!isSystemError(cause)) throw cause
    }
  }
}
