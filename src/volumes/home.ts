/**
 * The home node's work for one epoch of a volume: its gate, its snapshots and its move.
 * docs/internals/volumes.md defines the terms.
 *
 * `advance` compares the row with what is running, and starts tasks. Tasks of different kinds may
 * overlap, and the row may change during any `await`, so each step reads it again.
 *
 * Several services may share the volume, so a lock that is held for one of them holds up the rest.
 * There are three locks, which are taken in this order:
 *
 *   commands lock   Jobs and release commands share it while they run. A copy, a handover and a
 *                   shutdown would cut those off, so they take it alone.
 *   volume lock     A snapshot holds it, and so does whatever closes or opens the gate. Nothing
 *                   holds it while a command runs, or while waiting for the commands lock.
 *   the gate's lock A start or a freeze holds it.
 */

import { assert, FndError, ignoreOperational } from '../base/errors.ts'
import { asFndError, contain } from '../base/faults.ts'
import { type Lanes, Serial } from '../base/serial.ts'
import { shellWord } from '../base/shell-word.ts'
import { sleep, withTimeout } from '../base/time/wait.ts'
import {
  appOfVolume,
  routine,
  type SnapshotReason,
  type Volume,
  type VolumeSnapshot,
} from '../model/volumes/volume.ts'
import { isFenced, mayWrite, nextLease } from './decide.ts'
import type { VolumeDeps } from './deps.ts'
import { closeReasons, VolumeGate } from './gate.ts'
import { SharedLock } from './locks/shared-lock.ts'
import type { Arrivals } from './moves/arrivals.ts'
import type { SnapshotGroup } from './snapshots/group.ts'
import { type SnapshotOptions, Snapshotter } from './snapshots/snapshotter.ts'
import { Switching } from './switching.ts'
import type { VolumeView } from './view.ts'

export interface HomeDeps extends VolumeDeps {
  readonly view: VolumeView
  readonly arrivals: Arrivals
  /** Limits the periodic snapshots that a node takes at a time. */
  readonly lanes: Lanes
  readonly appSnapshots: {
    /** Takes the periodic snapshots of the app's volumes that join a round of this schedule. */
    takePeriodic(app: string, schedule: string | undefined): Promise<void>
    takeFrequent(name: string): Promise<number>
  }
  /** Asks for `advance` to be called regularly, until `isSettled`. */
  readonly onUnsettled: () => void
}

type ExclusiveWork = 'copy' | 'removal'
type Task = 'arrive' | 'open' | 'move' | 'switch' | 'lease' | 'snapshot' | 'expire'

/** A longer snapshot releases its lane and continues, so that it holds up no other volume. */
const laneMsMax = 3000
const retryMs = 1000
const copyRoundsMax = 3
/** After a longer copy round of a move, too much may have changed for a short pause. */
const shortRoundMs = 2000

export class Home {
  readonly gate: VolumeGate
  /** Others only read its state, because a snapshot needs the volume lock. */
  readonly snapshots: Snapshotter
  /** The row as it was when this node became the home. */
  readonly first: Volume
  /** Why the directory cannot be used. */
  problem: string | undefined
  readonly #deps: HomeDeps
  readonly #commandsLock = new SharedLock()
  readonly #volumeLock = new Serial()
  readonly #tasks = new Set<Task>()
  readonly #switching: Switching
  /** The periodic snapshots that are running, or waiting for the lock. */
  #periodicCount = 0
  /** Suspends periodic snapshots, which could displace the one that a move's target unpacks. */
  #isStaging = false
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
    const current = (): Volume => this.#current()
    this.snapshots = new Snapshotter({ ...deps, gate: this.gate, current }, first)
  }

  /** The volume's present row, or undefined once the epoch is over. */
  get volume(): Volume | undefined {
    const { id, name, epoch } = this.first
    const volume = this.#deps.view.get(name)
    return volume?.id === id && volume.epoch === epoch && this.#state !== 'ended'
      ? volume
      : undefined
  }

  /**
   * Whether writers may start now: the row and the lease allow it, the directory is usable, and the
   * node is not stopping. This may change during any `await`.
   */
  get mayWrite(): boolean {
    const { volume } = this
    if (this.#state !== 'active') return false
    return volume !== undefined && !this.problem && mayWrite(volume, this.#confirmedAgoMs())
  }

  /** Whether another node may take the volume over, or has done so. No writer may then run. */
  get isFenced(): boolean {
    const { volume } = this
    return volume === undefined || isFenced(volume, this.#confirmedAgoMs())
  }

  /** Whether only a snapshot is left to wait for, which is not imminent. Valid after `advance`. */
  get isSettled(): boolean {
    return this.#tasks.size === 0 && this.mayWrite && !this.snapshots.isDueSoon
  }

  /** Whether the gate knows all writers, including containers that have outlived fnd. */
  get knowsWriters(): boolean {
    return this.#switching.hasOpened
  }

  /** Whether a job or a release command is running on the volume. */
  get hasCommands(): boolean {
    return this.#switching.runningCommands.size > 0
  }

  /** Set if the gate stays closed until the Docker daemon is back. */
  get dockerFailure(): FndError | undefined {
    return this.#switching.dockerFailure
  }

  /** Whether the volume takes part when a periodic snapshot of its app is due. */
  joinsPeriodicSnapshot(schedule: string | undefined): boolean {
    const mayChange = this.gate.wasUsed || this.#deps.users.versionsOf(this.first.name).size > 0
    const isBusy = this.#isStaging || this.#periodicCount > 0
    return this.mayWrite && mayChange && !isBusy && this.snapshots.joins(schedule)
  }

  get #isSnapshotDue(): boolean {
    return this.snapshots.isDue && !this.#isStaging && this.#periodicCount === 0
  }

  /**
   * Starts what the row and the functions' settings call for, and kills the writers of a fenced
   * volume. It never waits, and starts no task twice, so it may be called at any time.
   */
  advance(): void {
    const { volume, gate } = this
    const { disk, users, view } = this.#deps
    if (this.isFenced) gate.kill(closeReasons.lost)
    if (volume === undefined || this.#state !== 'active') return
    const { name, phase } = volume
    if (phase === 'arriving' || !this.snapshots.mayHaveUnsavedWrites) this.snapshots.markSaved()
    if (phase === 'arriving') return this.#start('arrive', () => this.#arrive(volume))
    this.problem = disk.has(volume) ? undefined : 'its directory is missing'
    if (this.problem) gate.kill(closeReasons.missing)
    if (phase === 'fenced') return this.#start('open', () => view.change(volume, { do: 'open' }))
    if (phase !== 'open') this.#start('move', () => this.#move(volume))
    if (!this.mayWrite) return
    if (this.#switching.outdated().length > 0) {
      this.#start('switch', () => this.#volumeLock.run(() => this.#switchVersion()))
    }
    const lease = nextLease(volume, users.settingsOf(name).failsOver)
    if (lease) this.#start('lease', () => this.#changeLease(volume, lease))
    this.#advanceSnapshots()
  }

  #advanceSnapshots(): void {
    const { snapshots } = this
    snapshots.checkWatch()
    if (this.#isSnapshotDue) this.#start('snapshot', () => this.#snapshotInLane())
    else if (snapshots.mayHaveExpired)
      this.#start('expire', () => this.#volumeLock.run(() => snapshots.dropExpired()))
  }

  /** Resolves when a majority has all that was written before the call. */
  snapshot(reason: SnapshotReason, group?: SnapshotGroup): Promise<VolumeSnapshot> {
    return this.#volumeLock.run(() =>
      this.#snapshot(reason, { compacts: this.snapshots.shouldCompact(reason), group }),
    )
  }

  /** Like `snapshot`, for a round of this schedule. No other periodic one starts meanwhile. */
  async snapshotPeriodically(group?: SnapshotGroup, schedule?: string): Promise<VolumeSnapshot> {
    const isFrequent = schedule === undefined && this.snapshots.followsWrites
    const compacts = !isFrequent || this.snapshots.shouldCompact(routine)
    this.#periodicCount += 1
    try {
      return await this.#volumeLock.run(() =>
        this.#snapshot(routine, { compacts, group, isFrequent }),
      )
    } finally {
      this.#periodicCount -= 1
    }
  }

  /**
   * Runs a task between two snapshots, with all users or `only` some stopped. Calls wait. A copy is
   * refused, and its task does not run, if the present files cannot be saved first.
   */
  exclusively<T>(
    work: ExclusiveWork,
    task: () => Promise<T>,
    only?: readonly string[],
  ): Promise<T> {
    const done = this.#withBothLocks(async () => {
      await this.#closeFor(work, only)
      const result = await task()
      // Reopen the gate first: the app need not wait while gigabytes of new files are replicated.
      await this.#switchVersion()
      await this.#snapshot(routine).catch(ignoreOperational)
      return result
    })
    return done.finally(() => this.advance())
  }

  /** Runs a task between two snapshots, while no service starts and no files are copied in. */
  withoutStarts<T>(task: () => Promise<T>): Promise<T> {
    return this.#volumeLock.run(() => this.gate.withoutStarts(task))
  }

  /** Stops the users between two snapshots. Rejects if this node may no longer write. */
  async #closeFor(
    work: ExclusiveWork | 'release',
    only: readonly string[] | undefined,
  ): Promise<void> {
    // A release or a removal may fix whatever makes snapshots fail, so only a copy is refused.
    const onFailure = work === 'copy' ? refuseCopy : ignoreOperational
    // The first snapshot does most of the copying, while the app still serves.
    await this.#snapshot(routine).catch(onFailure)
    await this.#deps.groups?.waitForOthers(this.first.name, only)
    if (work === 'release') await this.#deps.groups?.checkMayRelease(this.first.name, only)
    await this.#switching.close(closeReasons[work], only)
    await this.#snapshot(work === 'release' ? 'rollout' : 'copy').catch(onFailure)
    if (!this.mayWrite) throw new FndError('volume-busy')
    this.#assertClosed(only)
    this.gate.wasUsed = true
  }

  /** This holds after closing the gate, because only a holder of the volume lock opens it. */
  #assertClosed(users: readonly string[] = this.gate.users): void {
    const isClosed = users.every(user => !this.gate.versionOf(user))
    assert(isClosed, 'the gate stays closed while the lock is held')
  }

  /** Runs a task while no command or snapshot runs, and nothing else opens the gate. */
  #withBothLocks<T>(task: () => Promise<T>): Promise<T> {
    return this.#commandsLock.runAlone(() => this.#volumeLock.run(task))
  }

  /** Resolves when nothing writes. Calls and snapshots wait until the result is disposed of. */
  stopForReading(): Promise<Disposable> {
    const stopped = Promise.withResolvers<Disposable>()
    const reading = this.#withBothLocks(async () => {
      if (!this.mayWrite) throw new FndError('volume-busy')
      const details = { volume: this.first.name }
      this.#deps.log.warn(details, 'no room for a snapshot; stopping the app to copy its volume')
      await this.#switching.close(closeReasons.reading)
      this.#assertClosed()
      await new Promise<void>(resume => stopped.resolve({ [Symbol.dispose]: resume }))
    })
    reading.catch(stopped.reject)
    return stopped.promise
  }

  /**
   * Runs a job or the release command of a version, while only its own service is stopped. The
   * command may wait for another service or job on the volume, so those can still start, and
   * snapshots continue.
   */
  runCommand<T>(
    names: readonly [user: string, ...former: string[]],
    version: string | undefined,
    task: () => Promise<T>,
  ): Promise<T> {
    const { runningCommands, releasedVersions } = this.#switching
    const done = this.#commandsLock.runShared(async () => {
      using _ = { [Symbol.dispose]: () => void runningCommands.delete(names) }
      await this.#volumeLock.run(async () => {
        await this.#closeFor('release', names)
        runningCommands.add(names)
        // The deploy keeps only the snapshot from before the command.
        releasedVersions.set(names[0], this.snapshots.failure ? undefined : version)
      })
      const result = await task()
      await this.#volumeLock.run(() => this.#snapshot(routine)).catch(ignoreOperational)
      return result
    })
    return done.finally(() => this.advance())
  }

  /**
   * Stops all writers for good, takes a last snapshot, and then records that a failover would lose
   * nothing. If the snapshot fails, it rejects and records nothing.
   */
  async shutDown(): Promise<void> {
    const { view } = this.#deps
    if (this.#state === 'active') this.#state = 'stopping'
    // The node may exit before a running command ends, so save the other services' writes now.
    if (this.#switching.runningCommands.size > 0) await this.snapshot(routine)
    return this.#withBothLocks(async () => {
      await Promise.all(this.gate.users.map(user => this.gate.close(user, closeReasons.shutdown)))
      if (this.gate.wasUsed) await this.#snapshot(routine)
      this.#assertClosed()
      const volume = this.#current()
      if (volume.lease === 'on') await view.change(volume, { do: 'shut-down' })
    })
  }

  /** Kills the writers, and lets none start again. The directory stays as it is. */
  end(): void {
    this.#state = 'ended'
    this.gate.kill(closeReasons.lost)
  }

  /** Runs a task unless it is running. After a failure, `advance` starts it again. */
  #start(task: Task, run: () => Promise<unknown>): void {
    if (this.#tasks.has(task)) return
    this.#tasks.add(task)
    const unit = { operation: 'keeping a volume', details: { volume: this.first.name, job: task } }
    contain(unit, async () => {
      await run().catch(cause => {
        if (this.#state !== 'ended') asFndError(cause, unit)
        return sleep(this.#deps.cluster.clock, retryMs)
      })
      this.#tasks.delete(task)
    })
  }

  async #changeLease(volume: Volume, lease: Volume['lease']): Promise<void> {
    const { cluster, view } = this.#deps
    // A lease runs from the last linearizable read, which nothing has renewed while it was off.
    if (volume.lease === 'off') await cluster.readBarrier.linearize()
    await view.change(volume, { do: 'lease', lease })
  }

  /** Builds the epoch's directory unless it exists, and only then opens the volume. */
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

  /** Opens the gate to the versions that should run, after the others have stopped. */
  #switchVersion(): Promise<void> {
    assert(this.#volumeLock.isBusy, 'the gate opens only under the volume lock')
    return this.#switching.switchVersions(
      () => this.mayWrite,
      // The new version may fix whatever makes snapshots fail, so a failure does not block it.
      reason => this.#snapshot(reason).catch(ignoreOperational),
    )
  }

  /** Continues a move or a restore from its phase. If it fails, the volume opens here again. */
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
      // If the handover is still being committed, only one of the two changes takes effect.
      await view.change(this.#current(), { do: 'open', failure })
    }
  }

  /** Sends snapshots to the target while the app serves, and then enters the phase `closing`. */
  async #copyAhead(): Promise<void> {
    for (let round = 0; round < copyRoundsMax; round++) {
      const startMs = this.#now()
      await this.#stage(await this.snapshot(routine))
      if (this.#now() - startMs < shortRoundMs) break
    }
    await this.#deps.users.waitForClients?.(this.first.name)
    await this.#deps.groups?.waitForOthers(this.first.name)
    // A release command may have the directory mounted, and must not lose it halfway.
    await this.#withBothLocks(() => this.#deps.view.change(this.#current(), { do: 'close' }))
  }

  /**
   * Ends the epoch, but only after the writers have stopped and a snapshot has all their writes.
   */
  async #handOver(): Promise<void> {
    const isRestore = this.volume?.move?.restores !== undefined
    await this.#switching.close(isRestore ? closeReasons.restore : closeReasons.move)
    await this.#stage(await this.#snapshot(this.#current().move?.restores ? 'restore' : 'move'))
    this.#assertClosed()
    await this.#deps.view.change(this.#current(), { do: 'hand-over' })
  }

  /** Resolves when the target has unpacked this snapshot, or the one that is being restored. */
  async #stage({ number }: VolumeSnapshot): Promise<void> {
    assert(!this.#isStaging, 'a move stages one snapshot at a time')
    this.#isStaging = true
    try {
      for (;;) {
        const { name, move } = this.#current()
        if (move === undefined) throw new FndError('volume-changed')
        if (await this.#deps.arrivals.stageOn(move.to, name, move.restores ?? number)) return
      }
    } finally {
      this.#isStaging = false
    }
  }

  async #snapshotInLane(): Promise<void> {
    const { lanes, cluster } = this.#deps
    let snapshot: Promise<void> | undefined
    await lanes.run(() => {
      snapshot = this.#snapshotIfChanged()
      return withTimeout(cluster.clock, snapshot, laneMsMax)
    })
    await snapshot
  }

  async #snapshotIfChanged(): Promise<void> {
    await this.#volumeLock.run(() => this.snapshots.postponeIfNeedless())
    if (!this.#isSnapshotDue) return
    const [{ appSnapshots }, { snapshots }] = [this.#deps, this]
    const { name } = this.first
    if (!snapshots.isIntervalOver) return snapshots.postpone(await appSnapshots.takeFrequent(name))
    // The repeated attempts after a failure must not pause the rest of the app each time.
    if (!snapshots.failure) await appSnapshots.takePeriodic(appOfVolume(name), snapshots.schedule)
    if (this.#isSnapshotDue && snapshots.isIntervalOver && this.mayWrite)
      await this.snapshotPeriodically()
  }

  async #snapshot(reason: SnapshotReason, options: SnapshotOptions = {}): Promise<VolumeSnapshot> {
    assert(this.#volumeLock.isBusy, 'a snapshot is taken only under the volume lock')
    const { phase } = this.#current()
    if (this.problem) throw new FndError('volume-unavailable', { detail: this.problem })
    if (phase === 'arriving') throw new FndError('volume-busy')
    return this.snapshots.take(reason, options)
  }

  /** The volume's present row. Throws `volume-busy` once the epoch is over, which ends a task. */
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
