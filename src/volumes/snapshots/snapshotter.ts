/** Takes and records the snapshots of one volume on its home, and knows when the next is due. */

import { ignoreOperational } from '../../base/errors.ts'
import { intervalMsOf, waitAfterMs } from '../../model/schedules/snapshot-times.ts'
import type { SnapshotTimes } from '../../model/settings/sections/volume.ts'
import {
  appOfVolume,
  nextSnapshotNumber,
  routine,
  type SnapshotReason,
  type StoredSnapshot,
  type Volume,
  type VolumeSnapshot,
} from '../../model/volumes/volume.ts'
import { isIdle } from '../decide.ts'
import type { VolumeDeps } from '../deps.ts'
import type { VolumeGate } from '../gate.ts'
import { totalBytes } from '../messages/texts.ts'
import type { VolumeView } from '../view.ts'
import type { SnapshotGroup } from './group.ts'
import { snapshotsToDrop } from './retention.ts'
import {
  atRiskMsMax,
  defaultIntervalMs,
  deservesWarning,
  graceMsOf,
  restAfterMs,
} from './timing.ts'

interface SnapshotterDeps extends VolumeDeps {
  readonly view: VolumeView
  readonly gate: VolumeGate
  /** Returns the volume's row. Throws `FndError` once the epoch is over. */
  readonly current: () => Volume
}

export interface SnapshotOptions {
  readonly compacts?: boolean
  readonly group?: SnapshotGroup | undefined
}

interface LongPause {
  readonly pauseMs: number
  /** For how long a write can be without a recorded snapshot. */
  readonly windowMs: number
}

/** Somebody waits for a manual snapshot, so it seldom takes on the work of compacting. */
const manualCompactionEveryMs = 3_600_000
/** The wait for a new volume's first snapshot, and after one has failed. */
const snapshotSoonMs = 10_000
/**
 * A volume whose last pause was at most this long joins its app's snapshots even while resting,
 * which is the time without periodic snapshots after a long pause.
 */
const joinedPauseMsMax = 2000
/** Fewer files are checked in about 10 ms, which watching them would hardly shorten. */
const watchedFilesMin = 2000

/** The caller of an asynchronous method must hold the volume lock. */
export class Snapshotter {
  /** Why the last snapshot failed. */
  failure: string | undefined
  readonly #deps: SnapshotterDeps
  readonly #name: string
  /** When the wait for the next periodic snapshot began. Undefined if one is due anyway. */
  #waitingSinceMs: number | undefined
  /** A cache, because finding the next time of a cron expression is too slow for every tick. */
  #planned = { key: '', dueMs: 0 }
  #earliestMs: number
  /** The time until which periodic snapshots are postponed after a long pause. */
  #restUntilMs = -Infinity
  #lastPauseMs = 0
  /** The time from the instant of the last successful snapshot until it was recorded. */
  #lastDelayMs = 0
  #lastRestMs = 0
  #lastDurationMs = 0
  /** The last time at which a snapshot was known to hold all writes. */
  #savedMs: number
  #compactedMs: number
  #isCapturing = false
  /** When the last successful snapshot began. */
  #readMs = -Infinity

  constructor(deps: SnapshotterDeps, { name, last }: Volume) {
    this.#name = name
    this.#deps = deps
    this.#savedMs = this.#now()
    this.#compactedMs = this.#now()
    // The writes from before a restart of fnd may have been waiting for a snapshot already.
    this.#waitingSinceMs = last && this.#now() - Math.max(0, deps.cluster.clock.nowMs() - last.atMs)
    this.#earliestMs = this.#now() + snapshotSoonMs
  }

  /** Equal for volumes with the same `snapshot_every`, and undefined without one. */
  get schedule(): string | undefined {
    return this.#times?.join(';')
  }

  get isDue(): boolean {
    return this.#deps.gate.wasUsed && this.#now() >= Math.max(this.#earliestMs, this.#dueMs())
  }

  get isOverdue(): boolean {
    if (this.atRiskMs <= atRiskMsMax) return false
    if (this.#times === undefined) return true
    const dueMs = Math.max(this.#savedMs, this.#dueMs())
    return this.#now() > dueMs + graceMsOf(dueMs - this.#savedMs)
  }

  /** Set if the last pause deserves a warning. */
  get longPause(): LongPause | undefined {
    const [pauseMs, times] = [this.#lastPauseMs, this.#times]
    if (!deservesWarning(pauseMs)) return undefined
    const chosenMs = times && intervalMsOf(times, this.#deps.cluster.clock.nowMs())
    if (!deservesWarning(pauseMs, chosenMs)) return undefined
    const waitMs = chosenMs ?? Math.max(defaultIntervalMs, this.#lastRestMs)
    return { pauseMs, windowMs: this.#lastDelayMs + waitMs + this.#lastDurationMs }
  }

  get mayHaveUnsavedWrites(): boolean {
    return this.#isCapturing || this.#deps.gate.wasUsed
  }

  get atRiskMs(): number {
    return this.mayHaveUnsavedWrites ? this.#now() - this.#savedMs : 0
  }

  get restMs(): number {
    return this.#times ? 0 : Math.max(0, this.#restUntilMs - this.#now())
  }

  /** Whether to take part when another volume of the app, which has this schedule, is due. */
  joins(schedule: string | undefined): boolean {
    if (this.#times) return schedule === this.schedule
    // Frequent snapshots of uploads must not keep their database frozen.
    if (schedule !== undefined && !this.#hasServerWith(schedule)) return this.restMs === 0
    return (
      this.#lastRestMs <= defaultIntervalMs ||
      this.restMs === 0 ||
      this.#lastPauseMs <= joinedPauseMsMax
    )
  }

  markSaved(): void {
    this.#savedMs = this.#now()
    // A nightly snapshot that had nothing to save is not made up for when the app starts at noon.
    if (this.#times && this.#waitingSinceMs !== undefined) this.#waitingSinceMs = this.#savedMs
  }

  /** Each snapshot postpones the periodic one, so frequent ones must compact instead of it. */
  shouldCompact(reason: SnapshotReason): boolean {
    const everyMs = reason === routine ? defaultIntervalMs : manualCompactionEveryMs
    return this.#now() - this.#compactedMs >= everyMs
  }

  /** Puts off the periodic snapshot if the volume is resting, or nothing has changed. */
  async postponeIfNeedless(): Promise<void> {
    if (!this.isDue) return
    const { disk, current } = this.#deps
    const checkedMs = this.#now()
    const changedAgoMs = (await disk.changedAgoMs(current()).catch(ignoreOperational)) ?? 0
    // No file has changed since all writes were saved, so they still are.
    if (this.#readMs > -Infinity && this.#now() - changedAgoMs < this.#savedMs)
      this.#savedMs = checkedMs
    if (this.restMs > 0) this.#earliestMs = this.#now() + Math.min(this.restMs, defaultIntervalMs)
    else if (!this.failure && isIdle(changedAgoMs, this.#now() - this.#readMs))
      this.#waitingSinceMs = this.#now()
  }

  async take(reason: SnapshotReason, options: SnapshotOptions): Promise<VolumeSnapshot> {
    const { compacts = false, group } = options
    const { disk, users, cluster, gate, current } = this.#deps
    const volume = current()
    const { name } = volume
    const timing = { atMs: cluster.clock.nowMs(), pauseMs: 0 }
    const beganMs = this.#now()
    let instantMs = beganMs
    let othersMs = 0
    let bytes = totalBytes(volume.last?.sizes)
    const frozen = (task: () => Promise<void>): Promise<void> =>
      gate.withoutStarts(async () => {
        await group?.untilAllLocked(name)
        instantMs = this.#now()
        const { hasWriters } = gate
        try {
          await using _ = await gate.freezeWriters()
          const frozenMs = this.#now()
          timing.atMs = (await group?.untilAllFrozen(name)) ?? cluster.clock.nowMs()
          othersMs = this.#now() - frozenMs
          await task()
        } finally {
          if (hasWriters) timing.pauseMs = Math.ceil(this.#now() - instantMs)
        }
      })
    const needsPause = async (hasChanges: boolean): Promise<boolean> =>
      group?.needsPause(name, hasChanges) ?? hasChanges
    // Whatever still runs may write after the capture, and so needs another snapshot.
    gate.wasUsed = gate.hasWriters
    this.#isCapturing = true
    try {
      const { limitBytes } = users.settingsOf(name)
      await users.settleStrays?.(name, gate)
      // Watching slows the scan, and without a writer there is no pause to shorten.
      const watching = gate.hasWriters ? { watchedFilesMin, hasWriters: true } : {}
      const request = { needsPause, frozen, limitBytes, compacts, ...watching }
      const { openFiles: _, ...captured } = await disk.capture(volume, request)
      await group?.untilClientsRecorded(name)
      const snapshot = await this.#record({ ...captured, ...timing, reason }, limitBytes)
      this.failure = undefined
      this.#readMs = beganMs
      if (compacts) this.#compactedMs = beganMs
      this.#savedMs = instantMs
      this.#lastDelayMs = this.#now() - instantMs
      this.#lastDurationMs = this.#now() - beganMs
      bytes = totalBytes(snapshot.sizes)
      return snapshot
    } catch (error) {
      gate.wasUsed = true
      this.failure = (error as Error).message
      throw error
    } finally {
      this.#isCapturing = false
      // Do not count the wait for other volumes to freeze, or this one would rest for their
      // slowness and fall behind the rest of its app.
      this.#planNext(Math.max(0, timing.pauseMs - othersMs), bytes)
    }
  }

  #planNext(pauseMs: number, bytes: number): void {
    this.#waitingSinceMs = this.failure ? undefined : this.#now()
    this.#earliestMs = this.#now() + (this.failure ? snapshotSoonMs : 0)
    this.#lastRestMs = restAfterMs([this.#lastPauseMs, pauseMs], bytes)
    this.#restUntilMs = this.#now() + this.#lastRestMs
    this.#lastPauseMs = pauseMs
  }

  #hasServerWith(schedule: string): boolean {
    const { users } = this.#deps
    const servers = users.serversIn?.(appOfVolume(this.#name)).get(this.#name) ?? []
    return servers.some(server => users.snapshotTimesOf?.(server)?.join(';') === schedule)
  }

  get #times(): readonly SnapshotTimes[] | undefined {
    return this.#deps.users.snapshotTimesOf?.(this.#name)
  }

  #dueMs(): number {
    const [sinceMs, times] = [this.#waitingSinceMs, this.#times]
    if (sinceMs === undefined) return -Infinity
    if (times === undefined) return sinceMs + defaultIntervalMs
    const offsetMs = this.#deps.cluster.clock.nowMs() - this.#now()
    // The key changes with the setting, and when the machine's clock is set.
    const key = [sinceMs, this.schedule, Math.round(offsetMs / 1000)].join()
    if (key !== this.#planned.key)
      this.#planned = { key, dueMs: sinceMs + waitAfterMs(times, sinceMs + offsetMs) }
    return this.#planned.dueMs
  }

  async #record(
    { packs, ...taken }: Omit<StoredSnapshot, 'number'>,
    limitBytes: number,
  ): Promise<VolumeSnapshot> {
    const { view, cluster, current } = this.#deps
    for (;;) {
      const volume = current()
      const { id, last, move } = volume
      if (taken.reason === routine && taken.root === last?.root) return last
      const snapshot = { ...taken, number: nextSnapshotNumber(volume) }
      const all = [...cluster.state.volumeSnapshots(id), { ...snapshot, packs }]
      const drops = snapshotsToDrop(all, limitBytes).filter(number => number !== move?.restores)
      try {
        await view.change(volume, { do: 'snapshot', snapshot, packs, drops })
        return snapshot
      } catch (error) {
        // If another change came first, the snapshot is still good for the new revision.
        if (current().revision === volume.revision) throw error
      }
    }
  }

  #now(): number {
    return this.#deps.cluster.clock.monotonicMs()
  }
}
