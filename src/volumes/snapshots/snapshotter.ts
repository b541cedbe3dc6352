/**
 * Takes and records the snapshots of one volume on its home, and knows when the next is due.
 *
 * Every volume has an interval: a minute, or its `snapshot_every`. If its snapshots follow the
 * writes, it is also due at its `Pace`, except while the kernel reports that no file has changed.
 * The interval then only serves to find writes through memory maps, which cause no event.
 */

import { ignoreOperational } from '../../base/errors.ts'
import { intervalMsOf, waitAfterMs } from '../../model/schedules/snapshot-times.ts'
import type { SnapshotTimes } from '../../model/settings/sections/volume.ts'
import { listRow, sharesRow } from '../../model/volumes/snapshot-rows.ts'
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
import type { CaptureOptions, VolumeDeps } from '../deps.ts'
import type { VolumeGate } from '../gate.ts'
import { totalBytes } from '../messages/texts.ts'
import type { VolumeView } from '../view.ts'
import { IncompleteGroupError, type SnapshotGroup } from './group.ts'
import { frequentIntervalMsMin, Pace, type SnapshotCost } from './pace.ts'
import { frequentKeptMs, snapshotsToDrop } from './retention.ts'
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
  readonly isFrequent?: boolean
  readonly group?: SnapshotGroup | undefined
}

interface LongPause {
  readonly pauseMs: number
  /** For how long a write can be without a recorded snapshot. */
  readonly windowMs: number
}

/** Somebody waits for a manual snapshot, so it seldom takes on the work of compacting. */
const manualCompactionEveryMs = 3_600_000
/** A frequent snapshot compacts 32 MiB, which frees at least as much, and so keeps up with this. */
const uncompactedBytesMax = 32 * 2 ** 20
/** The wait for a new volume's first snapshot, and after one has failed. */
const snapshotSoonMs = 10_000
/**
 * A volume whose last pause was at most this long joins its app's snapshots even while resting,
 * which is the time without periodic snapshots after a long pause.
 */
const joinedPauseMsMax = 2000
/** Fewer files are checked in about 10 ms, which watching them would hardly shorten. */
const watchedFilesMin = 2000
/** A settled volume is visited only this often. */
const dueSoonMs = 1000

/** The caller of an asynchronous method must hold the volume lock. */
export class Snapshotter {
  /** Why the last snapshot failed. */
  failure: string | undefined
  /** Set if the last snapshot was a frequent one that had a cost: the wait that this calls for. */
  neededIntervalMs: number | undefined
  readonly #deps: SnapshotterDeps
  readonly #name: string
  readonly #first: Volume
  readonly #pace = new Pace()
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
  /** What frequent snapshots have copied since the last compaction. */
  #uncompactedBytes = 0
  #isCapturing = false
  /** When the last successful snapshot began. */
  #readMs = -Infinity
  /** The instant that the last successful snapshot shows. */
  #instantMs = -Infinity
  /** A write through a memory map shows in a file's time only after a snapshot without changes. */
  #mayMissWrites = false
  /** The result of the last `checkWatch`. */
  #wasUnchanged = false
  /** The last snapshot at the time when the expired ones were last dropped without a new one. */
  #expiredAfter: number | undefined

  constructor(deps: SnapshotterDeps, first: Volume) {
    const { name, last } = first
    this.#first = first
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

  get followsWrites(): boolean {
    return this.#times === undefined && this.#deps.view.allowsFrequentSnapshots
  }

  get isDue(): boolean {
    return this.isIntervalOver || this.#frequentDueMs() <= this.#now()
  }

  get isDueSoon(): boolean {
    return this.#frequentDueMs() < this.#now() + dueSoonMs
  }

  get isIntervalOver(): boolean {
    return this.#deps.gate.wasUsed && this.#now() >= Math.max(this.#earliestMs, this.#dueMs())
  }

  /** Whether the last snapshot can stand in for a new one in a round of the app. */
  get mayStayOut(): boolean {
    return this.followsWrites && this.#isUnchanged && !this.isIntervalOver
  }

  /** A new snapshot drops the expired ones, but a volume that no longer changes takes none. */
  get mayHaveExpired(): boolean {
    const { view, cluster } = this.#deps
    const last = view.get(this.#name)?.last
    if (last === undefined || last.number === this.#expiredAfter) return false
    return cluster.clock.nowMs() - last.atMs > frequentKeptMs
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
    return this.mayHaveUnsavedWrites && !this.#isUnchanged ? this.#now() - this.#savedMs : 0
  }

  get restMs(): number {
    return this.#times ? 0 : Math.max(0, this.#restUntilMs - this.#now())
  }

  /** Whether to take part when another volume of the app, which has this schedule, is due. */
  joins(schedule: string | undefined): boolean {
    if (this.#times) return schedule === this.schedule
    if (schedule === undefined && this.followsWrites && this.#pace.dueMs < Infinity) return true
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

  /** Call it regularly, so that the time without changes counts as saved. */
  checkWatch(): void {
    this.#wasUnchanged = this.#isUnchanged
    if (!this.#wasUnchanged) return
    this.#savedMs = this.#now()
    this.#pace.endIdling()
  }

  /** Puts off the next frequent snapshot until it is worth asking for a round again. */
  postpone(waitMs: number): void {
    this.#pace.postponeUntil(this.#now() + Math.min(waitMs || Infinity, frequentIntervalMsMin))
  }

  async dropExpired(): Promise<void> {
    const { view, cluster, users, current } = this.#deps
    const volume = current()
    const all = cluster.state.volumeSnapshots(volume.id)
    const { limitBytes } = users.settingsOf(this.#name)
    const expired = new Set(snapshotsToDrop(all, limitBytes, cluster.clock.nowMs()))
    const numbers = all
      .flatMap(listRow)
      .flatMap(({ number, isFrequent }) =>
        isFrequent && expired.has(number) && number !== volume.move?.restores ? number : [],
      )
    if (numbers.length > 0) await view.deleteSnapshots(volume, numbers)
    this.#expiredAfter = volume.last?.number
  }

  /** Each snapshot postpones the periodic one, so frequent ones must compact instead of it. */
  shouldCompact(reason: SnapshotReason): boolean {
    if (reason === routine && this.#uncompactedBytes >= uncompactedBytesMax) return true
    const everyMs = reason === routine ? defaultIntervalMs : manualCompactionEveryMs
    return this.#now() - this.#compactedMs >= everyMs
  }

  /** Puts off the periodic snapshot if the volume is resting, or nothing has changed. */
  async postponeIfNeedless(): Promise<void> {
    const { isIntervalOver } = this
    // A volume that is being written needs no check before each snapshot.
    if (!isIntervalOver && !(this.isDue && this.#pace.isIdle && !this.#mayMissWrites)) return
    const { disk, current } = this.#deps
    const checkedMs = this.#now()
    const changedAgoMs = (await disk.changedAgoMs(current()).catch(ignoreOperational)) ?? 0
    // No file has changed since all writes were saved, so they still are.
    if (this.#now() - changedAgoMs < this.#instantMs) {
      this.#savedMs = checkedMs
      this.#pace.noteNoChange(this.#now(), this.#now() - checkedMs)
    } else this.#pace.endIdling()
    if (!isIntervalOver) return
    if (this.restMs > 0) this.#earliestMs = this.#now() + Math.min(this.restMs, defaultIntervalMs)
    else if (!this.failure && isIdle(changedAgoMs, this.#now() - this.#readMs))
      this.#waitingSinceMs = this.#now()
  }

  async take(reason: SnapshotReason, options: SnapshotOptions): Promise<VolumeSnapshot> {
    const { compacts = false, isFrequent = false, group } = options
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
          await using _ = await gate.freezeWriters(undefined, isFrequent)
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
    const wasUnchanged = this.#isUnchanged
    this.#isCapturing = true
    this.neededIntervalMs = undefined
    const hadFailed = this.failure !== undefined
    try {
      const { limitBytes } = users.settingsOf(name)
      await users.settleStrays?.(name, gate)
      const watching = this.#watchingOptions(isFrequent && wasUnchanged)
      const mergesTiny = reason === routine && !isFrequent && this.followsWrites
      const request = { needsPause, frozen, limitBytes, compacts, isFrequent, mergesTiny }
      const captured = await disk.capture(volume, { ...request, ...watching })
      await group?.untilClientsRecorded(name)
      const taken = { ...captured, ...timing, reason, ...(isFrequent && { isFrequent }) }
      const snapshot = await this.#record(taken, limitBytes)
      const pauseMs = Math.max(0, timing.pauseMs - othersMs)
      const cost = { ...captured, pauseMs, durationMs: this.#now() - beganMs, limitBytes }
      this.#setPace(taken, cost, captured.root !== volume.last?.root)
      this.failure = undefined
      this.#instantMs = instantMs
      this.#readMs = beganMs
      if (compacts) [this.#compactedMs, this.#uncompactedBytes] = [beganMs, 0]
      else if (isFrequent) this.#uncompactedBytes += captured.copiedBytes
      this.#savedMs = instantMs
      this.#lastDelayMs = this.#now() - instantMs
      this.#lastDurationMs = this.#now() - beganMs
      bytes = totalBytes(snapshot.sizes)
      return snapshot
    } catch (error) {
      gate.wasUsed = true
      if (!(error instanceof IncompleteGroupError)) this.failure = (error as Error).message
      throw error
    } finally {
      this.#isCapturing = false
      // Do not count the wait for other volumes to freeze, or this one would rest for their
      // slowness and fall behind the rest of its app.
      this.#planNext(Math.max(0, timing.pauseMs - othersMs), bytes, hadFailed)
    }
  }

  /** Watching slows the scan, and without a writer or a change there is no pause to shorten. */
  #watchingOptions(isMereCheck: boolean): Pick<CaptureOptions, 'hasWriters' | 'watchedFilesMin'> {
    if (!this.#deps.gate.hasWriters) return {}
    return { hasWriters: true, ...(!isMereCheck && { watchedFilesMin }) }
  }

  #setPace(
    { reason, isFrequent }: Pick<VolumeSnapshot, 'reason' | 'isFrequent'>,
    cost: SnapshotCost,
    hasChanged: boolean,
  ): void {
    const [pace, nowMs] = [this.#pace, this.#now()]
    if (hasChanged || isFrequent) this.#mayMissWrites = hasChanged && this.followsWrites
    if (hasChanged) pace.endIdling()
    else pace.noteNoChange(nowMs, cost.durationMs)
    // A manual snapshot often ends an import, whose cost says nothing about the writes after it.
    if (reason === 'manual') pace.tryAgainSoon(nowMs)
    if (!isFrequent) return pace.postponeUntil(nowMs + pace.intervalMs)
    if (!hasChanged && cost.pauseMs === 0) return
    pace.noteSnapshot(nowMs, cost)
    this.neededIntervalMs = Math.ceil(pace.intervalMs)
  }

  #planNext(pauseMs: number, bytes: number, hadFailed: boolean): void {
    // A single failure, as during an election, must not put ten more seconds of writes at risk.
    const retryMs = this.followsWrites && !hadFailed ? frequentIntervalMsMin : snapshotSoonMs
    this.#waitingSinceMs = this.failure ? undefined : this.#now()
    this.#earliestMs = this.#now() + (this.failure ? retryMs : 0)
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

  /** Whether the files are watched, and have not changed since the last snapshot. */
  get #isUnchanged(): boolean {
    if (this.#isCapturing || this.#mayMissWrites || this.failure !== undefined) return false
    const unchangedForMs = this.#deps.disk.unchangedForMs?.(this.#first)
    return unchangedForMs !== undefined && this.#now() - unchangedForMs < this.#instantMs
  }

  #frequentDueMs(): number {
    const mayBeDue = this.#deps.gate.wasUsed && this.failure === undefined && this.followsWrites
    return mayBeDue && !this.#wasUnchanged ? this.#pace.dueMs : Infinity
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
      // Reading all rows takes milliseconds, so only the first snapshot of a minute does it.
      const all = sharesRow(last, snapshot)
        ? []
        : [...cluster.state.volumeSnapshots(id), { ...snapshot, packs }]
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
