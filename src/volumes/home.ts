/**
 * The home node's work for one epoch of a volume: its gate, its snapshots and its move.
 *
 * `advance` compares the row with what is running, and starts jobs. Jobs of different kinds may
 * overlap, so whatever reads the whole directory or needs the gate closed runs in a turn, one at a
 * time. The row may change during any `await`, so each step reads it again.
 */

import { assert, FndError, ignoreOperational } from '../base/errors.ts'
import { asFndError, contain } from '../base/faults.ts'
import { type Lanes, Serial } from '../base/serial.ts'
import { shellWord } from '../base/shell-word.ts'
import { sleep, withTimeout } from '../base/time/wait.ts'
import {
  nextSnapshotNumber,
  routine,
  type SnapshotReason,
  type StoredSnapshot,
  type Volume,
  type VolumeSnapshot,
} from '../model/volume.ts'
import type { Arrivals } from './arrivals.ts'
import { isFenced, isIdle, mayWrite, nextLease } from './decide.ts'
import type { VolumeDeps } from './deps.ts'
import { closeReasons, VolumeGate } from './gate.ts'
import { snapshotsToDrop } from './retention.ts'
import { Switching } from './switching.ts'
import type { VolumeView } from './view.ts'

export interface HomeDeps extends VolumeDeps {
  readonly view: VolumeView
  readonly arrivals: Arrivals
  /** Limits the periodic snapshots that a node takes at a time. */
  readonly lanes: Lanes
  /** Asks for `advance` to be called regularly, until `isSettled`. */
  readonly onUnsettled: () => void
}

type ExclusiveWork = 'release' | 'copy' | 'removal'
type Job = 'arrive' | 'open' | 'move' | 'switch' | 'lease' | 'snapshot'

const snapshotEveryMs = 60_000
/** Somebody waits for a manual snapshot, so it seldom takes on the work of compacting. */
const manualCompactionEveryMs = 3_600_000
/** The wait for a new volume's first snapshot, and after one has failed. */
const snapshotSoonMs = 10_000
/** Keeps the pauses under 1 % of the time. */
const restPerPause = 120
/** Longer work goes on without its lane, so that it does not hold up other volumes. */
const laneMsMax = 3000
/** The manual promises a warning when more than this is at risk. */
const atRiskMsMax = 120_000
/** Fewer files are checked in about 10 ms, which watching them would hardly shorten. */
const watchedFilesMin = 2000
const retryMs = 1000
const copyRoundsMax = 3
/** After a longer round of a move, too much may have changed for a short pause. */
const shortRoundMs = 2000

export class Home {
  readonly gate: VolumeGate
  /** The row as it was when this node became the home. */
  readonly first: Volume
  /** Why the directory cannot be used. */
  problem: string | undefined
  /** Why the last snapshot failed. */
  snapshotFailure: string | undefined
  readonly #deps: HomeDeps
  /** Snapshots, and all that needs the gate closed. The gate opens only in a turn. */
  readonly #turns = new Serial()
  /** Taken before `#turns` by work that stops writers, and so must wait for a running job. */
  readonly #writersLock = new Serial()
  readonly #jobs = new Set<Job>()
  readonly #switching: Switching
  #snapshotDueMs: number
  /** Until then, a long pause keeps periodic snapshots from being taken. */
  #restUntilMs = -Infinity
  /** The last time at which a snapshot was known to hold all writes. */
  #savedMs: number
  #compactedMs: number
  #isCapturing = false
  /** When the last successful snapshot began. */
  #readMs = -Infinity
  /** `stopping`: the node takes a last snapshot. `ended`: the epoch is over, or the node closed. */
  #state: 'active' | 'stopping' | 'ended' = 'active'

  constructor(deps: HomeDeps, first: Volume) {
    assert(first.home === deps.cluster.nodeId, 'only the home keeps a volume')
    this.#deps = deps
    this.first = first
    this.gate = new VolumeGate({
      onChange: user => {
        deps.onUnsettled()
        deps.users.onGateChange(first.name, user)
      },
      onKill: reason => deps.users.onKill?.(first.name, reason),
    })
    this.#switching = new Switching(first.name, this.gate, deps.users, () => this.#now())
    this.#savedMs = this.#now()
    this.#compactedMs = this.#now()
    // The writes from before a restart of fnd may have been waiting for a snapshot already.
    const ageMs = Math.max(0, deps.cluster.clock.nowMs() - (first.last?.atMs ?? -Infinity))
    this.#snapshotDueMs = this.#now() + Math.max(snapshotSoonMs, snapshotEveryMs - ageMs)
  }

  /** Undefined once the epoch is over. */
  get volume(): Volume | undefined {
    const { id, name, epoch } = this.first
    const volume = this.#deps.view.get(name)
    return volume?.id === id && volume.epoch === epoch && this.#state !== 'ended'
      ? volume
      : undefined
  }

  get mayWrite(): boolean {
    const { volume } = this
    if (this.#state !== 'active') return false
    return volume !== undefined && !this.problem && mayWrite(volume, this.#confirmedAgoMs())
  }

  get isFenced(): boolean {
    const { volume } = this
    return volume === undefined || isFenced(volume, this.#confirmedAgoMs())
  }

  /** After `advance`: whether it has left nothing to wait for, other than the next snapshot. */
  get isSettled(): boolean {
    return this.#jobs.size === 0 && this.mayWrite
  }

  /** Set if the gate stays closed until the Docker daemon is back. */
  get dockerFailure(): FndError | undefined {
    return this.#switching.dockerFailure
  }

  /** For how long writes may have gone without a snapshot. */
  get atRiskMs(): number {
    return this.#mayHaveUnsavedWrites ? this.#now() - this.#savedMs : 0
  }

  get isSnapshotOverdue(): boolean {
    return this.atRiskMs > atRiskMsMax
  }

  /** For how long the last pause still puts off the next periodic snapshot. */
  get restMs(): number {
    return Math.max(0, this.#restUntilMs - this.#now())
  }

  get #mayHaveUnsavedWrites(): boolean {
    return this.#isCapturing || this.gate.wasUsed
  }

  /** Starts what the row and the function's settings call for. */
  advance(): void {
    const { volume, gate } = this
    const { disk, users, view } = this.#deps
    if (this.isFenced) gate.kill(closeReasons.lost)
    if (volume === undefined || this.#state !== 'active') return
    const { name, phase } = volume
    if (phase === 'arriving' || !this.#mayHaveUnsavedWrites) this.#savedMs = this.#now()
    if (phase === 'arriving') return this.#start('arrive', () => this.#arrive(volume))
    this.problem = disk.has(volume) ? undefined : 'its directory is missing'
    if (this.problem) gate.kill(closeReasons.missing)
    if (phase === 'fenced') return this.#start('open', () => view.change(volume, { do: 'open' }))
    if (phase !== 'open') this.#start('move', () => this.#move(volume))
    if (!this.mayWrite) return
    if (this.#switching.outdated().length > 0) {
      this.#start('switch', () => this.#turns.run(() => this.#switchVersion()))
    }
    const lease = nextLease(volume, users.settingsOf(name).failsOver)
    if (lease) this.#start('lease', () => this.#changeLease(volume, lease))
    if (phase === 'open' && gate.wasUsed && this.#now() >= this.#snapshotDueMs) {
      this.#start('snapshot', () => this.#snapshotInLane())
    }
  }

  /** Resolves when a majority has all that was written before the call. */
  snapshot(reason: SnapshotReason): Promise<VolumeSnapshot> {
    // Each one puts off the next periodic snapshot, so frequent ones must compact in its place.
    const everyMs = reason === routine ? snapshotEveryMs : manualCompactionEveryMs
    const compacts = () => this.#now() - this.#compactedMs >= everyMs
    return this.#turns.run(() => this.#snapshot(reason, compacts()))
  }

  /** Runs a task between two snapshots, while all users or `only` these stop. Calls wait. */
  exclusively<T>(
    work: ExclusiveWork,
    task: () => Promise<T>,
    only?: readonly string[],
  ): Promise<T> {
    const done = this.#withBothLocks(async () => {
      await this.#closeFor(work, only)
      const result = await task()
      // Gigabytes may have been added, and the app need not wait until they are replicated.
      if (work !== 'release') await this.#switchVersion()
      await this.#snapshot(routine).catch(ignoreOperational)
      return result
    })
    return done.finally(() => this.advance())
  }

  async #closeFor(work: ExclusiveWork, only: readonly string[] | undefined): Promise<void> {
    // A release or a removal may be the cure for whatever makes snapshots fail.
    const onFailure = work === 'copy' ? refuseCopy : ignoreOperational
    // This one does most of the copying, while the app still serves.
    await this.#snapshot(routine).catch(onFailure)
    await this.#switching.close(closeReasons[work], only)
    await this.#snapshot(work === 'release' ? 'rollout' : 'copy').catch(onFailure)
    if (!this.mayWrite) throw new FndError('volume-busy')
    const isClosed = (only ?? this.gate.users).every(user => !this.gate.versionOf(user))
    assert(isClosed, 'the gate stays closed for the whole turn')
    this.gate.wasUsed = true
  }

  #withBothLocks<T>(task: () => Promise<T>): Promise<T> {
    return this.#writersLock.run(() => this.#turns.run(task))
  }

  /** Resolves when nothing writes. Calls and snapshots wait until the result is disposed of. */
  stopForReading(): Promise<Disposable> {
    const stopped = Promise.withResolvers<Disposable>()
    const turn = this.#withBothLocks(async () => {
      if (!this.mayWrite) throw new FndError('volume-busy')
      const details = { volume: this.first.name }
      this.#deps.log.warn(details, 'no room for a snapshot; stopping the app to copy its volume')
      await this.#switching.close(closeReasons.reading)
      await new Promise<void>(resume => stopped.resolve({ [Symbol.dispose]: resume }))
    })
    turn.catch(stopped.reject)
    return stopped.promise
  }

  /** Runs the release command of a version. Its deploy keeps only the snapshot from before that. */
  release<T>(
    names: readonly [user: string, ...former: string[]],
    { version, isJob }: { readonly version: string | undefined; readonly isJob: boolean },
    task: () => Promise<T>,
  ): Promise<T> {
    const run = () => {
      this.#switching.releasedVersions.set(names[0], this.snapshotFailure ? undefined : version)
      return task()
    }
    return isJob ? this.#runJob(names, run) : this.exclusively('release', run, names)
  }

  /** A job may wait for a service that shares the volume, so those start and get snapshots. */
  #runJob<T>(names: readonly string[], task: () => Promise<T>): Promise<T> {
    const { runningJobs } = this.#switching
    const done = this.#writersLock.run(async () => {
      using _ = { [Symbol.dispose]: () => runningJobs.clear() }
      await this.#turns.run(async () => {
        await this.#closeFor('release', names)
        for (const name of names) runningJobs.add(name)
      })
      const result = await task()
      await this.#turns.run(() => this.#snapshot(routine)).catch(ignoreOperational)
      return result
    })
    return done.finally(() => this.advance())
  }

  /** Takes a last snapshot, and records that a failover would now lose nothing. */
  shutDown(): Promise<void> {
    const { view } = this.#deps
    if (this.#state === 'active') this.#state = 'stopping'
    return this.#withBothLocks(async () => {
      await Promise.all(this.gate.users.map(user => this.gate.close(user, closeReasons.shutdown)))
      if (this.gate.wasUsed) await this.#snapshot(routine)
      const volume = this.#current()
      if (volume.lease === 'on' && view.recordsFailovers)
        await view.change(volume, { do: 'shut-down' })
    })
  }

  end(): void {
    this.#state = 'ended'
    this.gate.kill(closeReasons.lost)
  }

  /** Runs a job unless it is running. After a failure, `advance` starts it again. */
  #start(job: Job, run: () => Promise<unknown>): void {
    if (this.#jobs.has(job)) return
    this.#jobs.add(job)
    const unit = { operation: 'keeping a volume', details: { volume: this.first.name, job } }
    contain(unit, async () => {
      await run().catch(cause => {
        if (this.#state !== 'ended') asFndError(cause, unit)
        return sleep(this.#deps.cluster.clock, retryMs)
      })
      this.#jobs.delete(job)
    })
  }

  async #changeLease(volume: Volume, lease: Volume['lease']): Promise<void> {
    const { cluster, view } = this.#deps
    // A lease runs from the last linearizable read, which nothing has renewed while it was off.
    if (volume.lease === 'off') await cluster.readBarrier.linearize()
    await view.change(volume, { do: 'lease', lease })
  }

  async #arrive(volume: Volume): Promise<void> {
    const { disk, arrivals, view } = this.#deps
    try {
      if (!disk.has(volume)) await arrivals.install(volume)
      this.problem = undefined
    } catch (error) {
      const { name, last } = volume
      const { message } = error as Error
      const remedy =
        this.#deps.cluster.state.volumeSnapshots(volume.id).length > 1
          ? `choose an older one with: fnd volumes restore ${shellWord(name)} <snapshot>`
          : `give it up with fnd fns rm ${shellWord(name)} and fnd volumes rm ${shellWord(name)}, and restore its app`
      this.problem = last
        ? `snapshot ${last.number} cannot be unpacked (${message}); fnd keeps trying, or ${remedy}`
        : message
      throw error
    }
    await view.change(volume, { do: 'open' })
  }

  #switchVersion(): Promise<void> {
    return this.#switching.switchVersions(
      () => this.mayWrite,
      // The new version may be the cure for whatever makes snapshots fail.
      reason => this.#snapshot(reason).catch(ignoreOperational),
    )
  }

  async #move({ phase, name }: Volume): Promise<void> {
    const { view, log } = this.#deps
    try {
      if (phase === 'copying') await this.#copyAhead()
      await this.#withBothLocks(() => this.#handOver())
    } catch (error) {
      if (!(error instanceof FndError) || this.volume?.move === undefined) throw error
      log.warn({ volume: name, reason: error.message }, 'a volume could not be moved')
      const { to, restores } = this.volume.move
      const failure =
        restores === undefined
          ? `the move to ${view.nodeText(to)} failed: ${error.message}`
          : error.message
      // If the handover is still on its way, only one of the two changes takes effect.
      await view.change(this.#current(), { do: 'open', failure })
    }
  }

  async #copyAhead(): Promise<void> {
    for (let round = 0; round < copyRoundsMax; round++) {
      const startMs = this.#now()
      await this.#stage(await this.snapshot(routine))
      if (this.#now() - startMs < shortRoundMs) break
    }
    await this.#deps.users.waitForClients?.(this.first.name)
    // A release command may have the directory, and must not lose it halfway.
    await this.#withBothLocks(() => this.#deps.view.change(this.#current(), { do: 'close' }))
  }

  async #handOver(): Promise<void> {
    const isRestore = this.volume?.move?.restores !== undefined
    await this.#switching.close(isRestore ? closeReasons.restore : closeReasons.move)
    await this.#stage(await this.#snapshot(this.#current().move?.restores ? 'restore' : 'move'))
    await this.#deps.view.change(this.#current(), { do: 'hand-over' })
  }

  async #stage({ number }: VolumeSnapshot): Promise<void> {
    for (;;) {
      const { name, move } = this.#current()
      if (move === undefined) throw new FndError('volume-changed')
      if (await this.#deps.arrivals.stageOn(move.to, name, move.restores ?? number)) return
    }
  }

  async #snapshotInLane(): Promise<void> {
    const { lanes, cluster } = this.#deps
    let snapshot: Promise<void> | undefined
    await lanes.run(() => {
      snapshot = this.#turns.run(() => this.#snapshotIfChanged())
      return withTimeout(cluster.clock, snapshot, laneMsMax)
    })
    await snapshot
  }

  async #snapshotIfChanged(): Promise<void> {
    const checkedMs = this.#now()
    const changedAgoMs =
      (await this.#deps.disk.changedAgoMs(this.#current()).catch(ignoreOperational)) ?? 0
    // No file has changed since all writes were saved, so they still are.
    if (this.#readMs > -Infinity && this.#now() - changedAgoMs < this.#savedMs)
      this.#savedMs = checkedMs
    if (this.restMs > 0) this.#snapshotDueMs = this.#now() + Math.min(this.restMs, snapshotEveryMs)
    else if (!this.snapshotFailure && isIdle(changedAgoMs, this.#now() - this.#readMs))
      this.#snapshotDueMs = this.#now() + snapshotEveryMs
    else await this.#snapshot(routine, true)
  }

  async #snapshot(reason: SnapshotReason, compacts = false): Promise<VolumeSnapshot> {
    const { disk, users, cluster } = this.#deps
    const { gate } = this
    const volume = this.#current()
    if (this.problem) throw new FndError('volume-unavailable', { detail: this.problem })
    if (volume.phase === 'arriving') throw new FndError('volume-busy')
    const timing = { atMs: cluster.clock.nowMs(), pauseMs: 0 }
    const beganMs = this.#now()
    let instantMs = beganMs
    const frozen = async (task: () => Promise<void>) => {
      instantMs = this.#now()
      if (!gate.hasWriters) return gate.frozen(task)
      timing.atMs = cluster.clock.nowMs()
      try {
        await gate.frozen(task)
      } finally {
        timing.pauseMs = Math.ceil(this.#now() - instantMs)
      }
    }
    // Whatever still runs may write after the capture, and so needs another snapshot.
    gate.wasUsed = gate.hasWriters
    this.#isCapturing = true
    try {
      const { limitBytes } = users.settingsOf(volume.name)
      await users.settleStrays?.(volume.name, gate)
      // Watching slows the scan, and without a writer there is no pause to shorten.
      const watching = gate.hasWriters ? { watchedFilesMin } : {}
      const captured = await disk.capture(volume, { frozen, limitBytes, compacts, ...watching })
      const snapshot = await this.#record({ ...captured, ...timing, reason }, limitBytes)
      this.snapshotFailure = undefined
      this.#readMs = beganMs
      if (compacts) this.#compactedMs = beganMs
      this.#savedMs = instantMs
      return snapshot
    } catch (error) {
      gate.wasUsed = true
      this.snapshotFailure = (error as Error).message
      throw error
    } finally {
      this.#isCapturing = false
      this.#snapshotDueMs = this.#now() + (this.snapshotFailure ? snapshotSoonMs : snapshotEveryMs)
      this.#restUntilMs = this.#now() + restPerPause * timing.pauseMs
    }
  }

  async #record(
    { packs, ...taken }: Omit<StoredSnapshot, 'number'>,
    limitBytes: number,
  ): Promise<VolumeSnapshot> {
    const { view, cluster } = this.#deps
    for (;;) {
      const volume = this.#current()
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
        if (this.#current().revision === volume.revision) throw error
      }
    }
  }

  #current(): Volume {
    const { volume } = this
    if (volume === undefined) throw new FndError('volume-busy')
    return volume
  }

  #confirmedAgoMs(): number {
    return this.#now() - this.#deps.cluster.readBarrier.confirmedMs
  }

  #now(): number {
    return this.#deps.cluster.clock.monotonicMs()
  }
}

function refuseCopy(cause: unknown): never {
  if (!(cause instanceof FndError)) throw cause
  const detail = `nothing was copied, because the present files cannot be saved: ${cause.message}`
  throw new FndError('volume-refused', { detail, cause })
}
