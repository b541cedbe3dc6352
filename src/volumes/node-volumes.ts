/**
 * The volumes of a running node. A volume is a directory on one node, its home, and a replicated
 * row that names that home, a phase and the snapshots. Two rules protect the data: only the home
 * writes, through its gate, and fnd discards a former directory only if a snapshot has all of it.
 * docs/internals/volumes.md defines the terms.
 *
 *   LazyVolumes        The entry point for the node. Loads this code at the first volume.
 *   NodeVolumes        Builds the parts below, and mounts volumes for processes.
 *   VolumeView         Reads the rows, and proposes changes to them.
 *   VolumeReconciler   Acts on the rows, with a `Home` for each volume of this node.
 *   GroupPlacement     Keeps the members of replica groups on different nodes.
 *   AppSnapshots       Has the homes take the snapshots of an app's volumes together.
 *   OperatorCommands   Carries out `fnd volumes`, mostly by changing a row and awaiting the result.
 *   Adoption           Gives a new path the files that running instances have written there.
 *   UploadTakeover     Does the same for a named volume that replaces mounted files.
 *   FileReconciler     Keeps the project's files in synced volumes at their wanted version.
 *   Directories        Takes and unpacks snapshots, in threads.
 *   SpaceGuard         Stops apps that fill the disk, if `Reclaimer` cannot free enough.
 */

import { join, resolve } from 'node:path'
import { assert, FndError, ignoreOperational } from '../base/errors.ts'
import { asFndError, every } from '../base/faults.ts'
import type { Logger } from '../base/log.ts'
import { joinOrRun } from '../base/serial.ts'
import { PacedTimer } from '../base/time/paced-timer.ts'
import { pollUntil, withTimeout } from '../base/time/wait.ts'
import type { Packs } from '../cluster/files/packs.ts'
import type { Config } from '../config/config.ts'
import type { FnSpec } from '../exec/driver.ts'
import type { VolumeMount, VolumeSpec } from '../exec/files/volume.ts'
import type { Trial } from '../exec/instances/trial.ts'
import type { ReleaseRoute } from '../exec/parts.ts'
import type { Metrics } from '../metrics/metrics.ts'
import { runsOnce } from '../model/images/service.ts'
import { dirsByNameOf } from '../model/named-volumes/layout.ts'
import { replicaGroupOf } from '../model/services/replica-groups.ts'
import { routine, type Volume } from '../model/volumes/volume.ts'
import { volumeNameOf, volumeSettings } from '../model/volumes/volume-settings.ts'
import type { FnRoute } from '../store/state/state.ts'
import { listFormerCopies } from './copying/former-copies.ts'
import { leavesLostHome, mayWrite } from './decide.ts'
import { Directories } from './directories.ts'
import { VolumeGate } from './gate.ts'
import { GroupPlacement, type PlacementDeps } from './groups/placement.ts'
import type { Home } from './home.ts'
import type { VolumeMembers } from './members.ts'
import { totalBytes } from './messages/texts.ts'
import type { MountDeps } from './mounting/mount-deps.ts'
import { hasOwnUser, mountOf } from './mounting/mounts.ts'
import { Adoption } from './outside/adoption.ts'
import { findOutsideFiles } from './outside/outside-files.ts'
import { VolumeReconciler } from './reconciler.ts'
import { Reclaimer, type ReclaimerDeps } from './room/reclaimer.ts'
import { ReclaimingDisk } from './room/reclaiming-disk.ts'
import { SpaceGuard } from './room/space.ts'
import { FileReconciler } from './sync/reconciler.ts'
import { UploadTakeover } from './uploads/takeover.ts'
import { FunctionUsers, type UsersDeps } from './users.ts'
import type { VolumeView } from './view.ts'

export interface NodeVolumesDeps extends UsersDeps, PlacementDeps {
  readonly config: Config
  readonly packs: Packs
  readonly collectBundles: () => Promise<void>
  readonly metrics: Metrics
  readonly log: Logger
  readonly isStopping: () => boolean
}

/** How long calls wait for a home that has vanished without notice. */
const holdMs = 5000
const waitOptions = { pollMs: 20, timeoutMs: 60_000 }
const upkeepMs = 1000
const sweepPace = { busyMs: upkeepMs, restMs: 10_000 }
const collectMs = 60_000
/** A larger volume is not copied for a trial start. */
const trialBytesMax = 256 * 2 ** 20
const lastSnapshotsMs = 5000

export class NodeVolumes implements AsyncDisposable {
  readonly deps: NodeVolumesDeps & MountDeps
  readonly dirs: Directories
  readonly users: FunctionUsers
  readonly reconciler: VolumeReconciler
  readonly view: VolumeView
  readonly files: FileReconciler
  readonly placement: GroupPlacement
  readonly space: SpaceGuard
  readonly reclaimer: Reclaimer
  /** Directories of earlier epochs that may hold writes which no snapshot has. */
  setAside: readonly { readonly name: string; readonly dir: string }[] = []
  readonly #adoption: Adoption
  readonly #uploads: UploadTakeover
  readonly #creating = new Map<string, Promise<void>>()
  /** Startup is timed from here: the first election begins only once the store is open. */
  readonly #openedMs = performance.now()
  readonly #resources = new DisposableStack()

  constructor(deps: NodeVolumesDeps, members: VolumeMembers) {
    const { cluster, config, packs, log } = deps
    const resources = this.#resources
    this.dirs = resources.use(new Directories(config.dataDir, packs, log))
    this.deps = { ...deps, dirs: this.dirs }
    this.users = new FunctionUsers(
      deps,
      members,
      name => {
        const volume = this.view.get(name)
        return volume && this.dirs.dirOf(volume)
      },
      name => this.view.get(name)?.isParked === true,
    )
    this.placement = new GroupPlacement(deps, this.users, () => this.view)
    const roomDeps: ReclaimerDeps = {
      ...deps,
      dirs: this.dirs,
      dataDir: config.dataDir,
      reconciler: () => this.reconciler,
    }
    this.reclaimer = new Reclaimer(roomDeps)
    const disk = new ReclaimingDisk(roomDeps, this.reclaimer)
    cluster.store.onTable('volume_packs', () => packs.trackReferences())
    packs.trackReferences()
    this.reconciler = resources.use(
      new VolumeReconciler({
        cluster,
        log,
        disk,
        users: this.users,
        groups: this.placement,
        auditLimits: config.audit,
      }),
    )
    this.view = this.reconciler.view
    this.#adoption = resources.use(
      new Adoption({
        ...this.deps,
        routes: members.routes,
        reconciler: this.reconciler,
        hasOwnUser: spec => hasOwnUser(this.deps, spec),
      }),
    )
    this.#uploads = new UploadTakeover({
      ...this.deps,
      routes: members.routes,
      reconciler: this.reconciler,
    })
    this.files = new FileReconciler({ ...this.deps, users: this.users }, this.reconciler.homes)
    cluster.store.onTable('wanted_files', () => cluster.clock.soon(() => this.files.update()))
    this.space = resources.use(
      new SpaceGuard(this.reconciler.homes, this.dirs, this.users, this.reclaimer, log),
    )
    resources.use(every(cluster.clock, 'creating volumes', upkeepMs, () => this.#keepUp()))
    const sweeps = resources.use(
      new PacedTimer(cluster.clock, 'removing old volumes', sweepPace, () => {
        this.#sweep()
        return this.setAside.length > 0
      }),
    )
    sweeps.wake()
    cluster.store.onTable('volumes', () => {
      sweeps.wake()
      this.space.wake()
    })
    resources.use(
      every(cluster.clock, 'removing unused packs', collectMs, () =>
        this.#collect().catch(ignoreOperational),
      ),
    )
  }

  /** Must be called when a function with a volume has changed. */
  wake(): void {
    this.reconciler.wake()
    this.space.wake()
    this.#keepUp()
  }

  /** Passes on files that were written outside volumes. The leader also creates missing rows. */
  #keepUp(): void {
    const { store, nodeId } = this.deps.cluster
    this.#adoption.update()
    this.#uploads.update()
    this.files.update()
    if (store.member.lead !== nodeId) return
    for (const [name, [route]] of this.users.members.byVolume) {
      if (route && !this.view.get(name)) this.create(route).catch(ignoreOperational)
    }
  }

  /** Creates the row of the function's volume, and chooses its home, unless the row exists. */
  async create(route: FnRoute): Promise<void> {
    const name = volumeNameOf(route)
    if (this.view.get(name) !== undefined) return
    const { state, nodeId } = this.deps.cluster
    await joinOrRun(this.#creating, name, async () => {
      const { paths } = volumeSettings(route.fn.annotations)
      const [largest] = await findOutsideFiles(this.deps, { fnId: route.fn.id, paths })
      this.view.watchPeers()
      const routes = [...new Set([route, ...this.users.members.of(name)])]
      const apartFrom = this.placement.apartFrom(name, routes)
      const nodes = this.view.candidates(await this.users.fittingNodes(name, routes), apartFrom)
      // Calls go to the home from now on, and should still reach the instance with the most files.
      const fixed = largest?.node ?? (await this.#findRunningMember(route))
      const home = fixed ?? nodes[0] ?? nodeId
      // A conflict means that another node was first.
      await state.propose({
        type: 'volume.create',
        id: crypto.randomUUID(),
        name,
        home,
        ...(fixed === undefined && { choice: { nodes, apartFrom } }),
      })
    })
  }

  /**
   * The node on which a service runs while it joins a replica group. New members must stay where
   * they run, and then move one at a time.
   */
  async #findRunningMember({ fn, rollout }: FnRoute): Promise<number | undefined> {
    if (rollout === undefined || replicaGroupOf(fn.annotations) === undefined) return undefined
    return (await this.deps.queries.allInstances(fn.id)).total.instances[0]?.node
  }

  /**
   * The current row, which is created if a function needs it. Otherwise rejects with `FndError`.
   */
  async require(name: string): Promise<Volume> {
    await this.deps.cluster.readBarrier.linearize()
    const [route] = this.users.members.of(name)
    if (route !== undefined) await this.create(route)
    const volume = this.view.get(name)
    if (volume !== undefined) return volume
    throw new FndError('volume-not-found', { detail: `${name} has no volume; see fnd volumes` })
  }

  /**
   * Returns the row after waiting up to a minute for a move to end or a home to restart, so the
   * phase may still be any. Rejects with `volume-unavailable` if the home is lost, or if this node
   * cannot unpack the volume.
   */
  async settled(name: string): Promise<Volume> {
    await this.require(name)
    // Give up on a volume that cannot be unpacked, or a backup would wait and hold up all others.
    const whyUnusable = (volume: Volume) => this.whyLost(volume) ?? this.#whyNotArriving(volume)
    const isSettled = () => {
      const volume = this.view.get(name)
      if (volume === undefined || whyUnusable(volume)) return true
      return mayWrite(volume, 0) && this.view.isConnected(volume.home)
    }
    await pollUntil(this.deps.cluster.clock, isSettled, waitOptions)
    const volume = await this.require(name)
    const detail = whyUnusable(volume)
    if (detail !== undefined) throw new FndError('volume-unavailable', { detail })
    return volume
  }

  #whyNotArriving({ name, phase, epoch }: Volume): string | undefined {
    const home = this.reconciler.homes.get(name)
    return phase === 'arriving' && home?.first.epoch === epoch ? home.problem : undefined
  }

  /** Waits like `settled`, and rejects with `FndError` unless this node is the home. */
  async homeOf(name: string): Promise<Home> {
    const { clock, nodeId } = this.deps.cluster
    const isKnown = () =>
      this.view.get(name)?.home !== nodeId || this.reconciler.homes.get(name)?.volume !== undefined
    await this.settled(name)
    await pollUntil(clock, isKnown, waitOptions)
    const home = this.reconciler.homes.get(name)
    if (home === undefined) throw new FndError('volume-busy')
    return home
  }

  /** Set if the home has been silent for so long that calls no longer wait for it. */
  whyLost({ name, home }: Volume): string | undefined {
    if (this.view.silentMs(home) < holdMs) return undefined
    return `${name} is on ${this.view.nodeText(home)}, which does not respond`
  }

  /** Whether waiting for the volume is useless: it is parked, or stays on a home that is lost. */
  isStranded(name: string, isReplica: boolean): boolean {
    const volume = this.view.get(name)
    if (volume?.isParked) return true
    if (volume === undefined || this.whyLost(volume) === undefined) return false
    // The client of a replica group has other members to try.
    if (!isReplica && this.view.mayBeBooting(volume.home)) return false
    return !leavesLostHome(volume, this.users.settingsOf(name).failsOver)
  }

  /** Set if this node is the home, and the volume or its disk was full when last measured. */
  whyFull(name: string): string | undefined {
    const home = this.reconciler.homes.get(name)
    return home && this.space.usageOf(home).whyFull
  }

  /**
   * Whether the gate on this node is open to this version. A full volume admits only one-off
   * commands (`mayWait`), which can make room.
   */
  admits({ name, user, version }: VolumeSpec, mayWait = false): boolean {
    const isOpen = this.reconciler.homes.get(name)?.gate.versionOf(user) === version
    return isOpen && (mayWait || this.whyFull(name) === undefined)
  }

  /** Why a call cannot start here. After `volume-busy`, the call is tried again. */
  refusalOf(volume: VolumeSpec): FndError | undefined {
    const home = this.reconciler.homes.get(volume.name)
    if (this.admits(volume) && home?.mayWrite && !this.reconciler.isInDoubt) return undefined
    if (home?.volume?.isParked) {
      const detail = 'its node is drained, and no other is free for this member of a replica group'
      return new FndError('volume-unavailable', { detail })
    }
    // A volume that was just created has not been measured yet.
    const whyFull = this.whyFull(volume.name) ?? (home && this.space.whyExhausted())
    if (whyFull !== undefined) return new FndError('volume-full', { detail: whyFull })
    if (home?.problem) return new FndError('volume-unavailable', { detail: home.problem })
    if (home?.dockerFailure) return home.dockerFailure
    const isCutOff = (home?.isFenced ?? true) && this.deps.cluster.store.member.lead === 0
    const isStarting = performance.now() - this.#openedMs < holdMs
    if (!isCutOff || this.reconciler.isInDoubt || isStarting) return new FndError('volume-busy')
    return new FndError('volume-unavailable', { detail: 'its node cannot reach a majority' })
  }

  /**
   * Returns a mount whose processes start through the gate. Rejects with `FndError` unless the gate
   * admits this version. With `mayWait`, it first waits up to 15 s for that.
   */
  async mount(spec: FnSpec, mayWait: boolean): Promise<VolumeMount> {
    const { volume } = spec
    assert(volume !== undefined, 'the spec has a volume')
    const isOpen = () => this.admits(volume, mayWait)
    if (mayWait)
      await pollUntil(this.deps.cluster.clock, isOpen, { ...waitOptions, timeoutMs: 15_000 })
    const home = this.reconciler.homes.get(volume.name)
    if (home === undefined) throw this.refusalOf(volume)
    await this.view.addNames(volume.name, dirsByNameOf(volume.mounts ?? []))
    await this.users.waitForStopped(volume, home.gate)
    if (isOpen()) await this.#adoption.stopWriters(spec)
    if (isOpen()) await this.#uploads.collect(spec)
    await (mayWait ? this.space.protectLogFromCommand(home) : this.space.protectLog())
    if (home.volume === undefined) throw new FndError('volume-busy')
    if (!isOpen()) throw this.refusalOf(volume)
    return this.#mountAt(home, spec)
  }

  #mountAt({ first, gate }: Home, spec: FnSpec, isUnstored = false): Promise<VolumeMount> {
    const earlier = { adoption: this.#adoption, uploads: this.#uploads }
    return mountOf(this.deps, spec, this.dirs.dirOf(first), gate, { earlier, isUnstored })
  }

  /**
   * Runs a job or a release command on the volume, while its own service is stopped. Rejects with
   * `FndError` unless this node is the home.
   */
  async alone<T>(route: ReleaseRoute, run: (mount: VolumeMount) => Promise<T>): Promise<T> {
    const { specs } = this.deps.exec
    await specs.fetch(route)
    const home = await this.homeOf(volumeNameOf(route))
    const spec = specs.of(route)
    await this.view.addNames(home.first.name, dirsByNameOf(spec.volume?.mounts ?? []))
    const names = [spec.fnName, ...(route.formerNames ?? [])] as const
    return home.runCommand(names, spec.volume?.version, async () => {
      if (spec.volume) await this.users.waitForStopped(spec.volume, home.gate)
      await this.space.protectLogFromCommand(home)
      return run(await this.#mountAt(home, spec, !runsOnce(route.fn)))
    })
  }

  /**
   * Runs a trial start on a copy of the last snapshot, because a function might not start without
   * its data. A large volume gives an empty directory. The live files are never mounted.
   */
  async tryOnCopy(spec: FnSpec, start: (mount: VolumeMount) => Promise<Trial>): Promise<Trial> {
    await this.deps.cluster.readBarrier.linearize()
    const volume = this.view.get(spec.volume?.name ?? '')
    const isLarge = totalBytes(volume?.last?.sizes) > trialBytesMax
    const snapshot = isLarge
      ? undefined
      : volume?.last && this.view.snapshot(volume, volume.last.number)
    if (snapshot !== undefined) await this.reclaimer.makeRoom(totalBytes(snapshot.sizes))
    await using scratch = this.dirs.scratch()
    await this.dirs.copyTo(scratch.dir, snapshot)
    await this.space.protectLog()
    const gate = new VolumeGate()
    this.space.trials.add(gate)
    try {
      return await start(await mountOf(this.deps, spec, scratch.dir, gate, { isUnstored: true }))
    } finally {
      this.space.trials.delete(gate)
    }
  }

  /** Takes a last snapshot of each volume for the other nodes, as this one may never return. */
  async [Symbol.asyncDispose](): Promise<void> {
    using _ = this.#resources
    const { clock, peers } = this.deps.cluster
    const homes = [...this.reconciler.homes.values()]
    if (homes.length === 0 || !peers.states().some(one => one.isConnected)) return
    const saveAll = homes.map(async home => {
      const goesOn = home.gate.hasWriters && this.deps.exec.docker.driver.isLeavingRunning
      const saving = (goesOn ? home.snapshot(routine) : home.shutDown()).then(
        () => true,
        ignoreOperational,
      )
      if (await withTimeout(clock, saving, lastSnapshotsMs)) return
      const fields = {
        volume: home.first.name,
        reason: home.snapshots.failure ?? 'it took too long',
      }
      this.deps.log.warn(fields, 'no last snapshot was taken; only this node has the latest writes')
    })
    for (const result of await Promise.allSettled([this.view.announceStop(), ...saveAll])) {
      if (result.status === 'rejected') asFndError(result.reason, { operation: 'saving volumes' })
    }
  }

  /**
   * Discards the directories of saved epochs and of deleted volumes. Any other former directory may
   * have the only copy of some writes, so it is kept and listed in `setAside`.
   */
  #sweep(): void {
    const volumes = new Map(this.view.all().map(one => [one.id, one]))
    const own = this.dirs.list().flatMap(local => {
      const volume = volumes.get(local.id)
      const dir = this.dirs.dirOf(local)
      if (volume?.epoch === local.epoch || volume?.phase === 'arriving') return []
      const isObsolete =
        volume?.savedEpochs.includes(local.epoch) ??
        this.deps.cluster.state.isVolumeDeleted(local.id)
      if (!isObsolete) return { name: volume?.name ?? local.id, dir }
      const isLive = ({ volume }: Home) => volume !== undefined && this.dirs.dirOf(volume) === dir
      assert(!this.reconciler.homes.values().some(isLive), 'a live directory is never discarded')
      this.dirs.discard(dir)
      return []
    })
    this.setAside = [...own, ...this.view.all().flatMap(one => this.#findInOldData(one))]
  }

  /** A node that joins again leaves its data in `<dir>.old`, which fnd never changes. */
  #findInOldData({ id, name, home, epoch, savedEpochs }: Volume): NodeVolumes['setAside'] {
    return listFormerCopies(join(`${resolve(this.deps.config.dataDir)}.old`, 'volumes', id))
      .filter(copy => !savedEpochs.includes(copy.epoch))
      .filter(copy => copy.epoch !== epoch || !this.view.isConnected(home))
      .map(({ dir }) => ({ name, dir }))
  }

  /** Removes the packs that no snapshot needs, judging by up-to-date rows. */
  async #collect(): Promise<void> {
    const { cluster, packs } = this.deps
    await cluster.readBarrier.linearize()
    // A damaged row may be the one that refers to a pack.
    if (cluster.store.scrubber.damage.length === 0) await packs.collect()
  }
}
