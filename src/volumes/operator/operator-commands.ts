/** What operators do with volumes, through any node. All methods reject with `FndError`. */

import { chmodSync, existsSync, lstatSync, mkdirSync, readdirSync, rmSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { makeDir } from '../../base/files/fsync.ts'
import * as is from '../../base/shape.ts'
import { shellWord } from '../../base/shell-word.ts'
import { sleep } from '../../base/time/wait.ts'
import { operationalError } from '../../cluster/files/kind.ts'
import { inHead, nothing } from '../../cluster/link/formats.ts'
import { PeerMethod } from '../../cluster/link/peer-method.ts'
import { PeerUpload } from '../../cluster/link/peer-stream.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import type { DirsByName } from '../../model/named-volumes/layout.ts'
import { listRow } from '../../model/volumes/snapshot-rows.ts'
import {
  routine,
  type SnapshotReason,
  type Volume,
  type VolumeChange,
  type VolumeSnapshot,
} from '../../model/volumes/volume.ts'
import { layoutSetting, mountedDirsOf, volumeNameOf } from '../../model/volumes/volume-settings.ts'
import { spaceForVolumes } from '../../store/disk/volume-space.ts'
import type { WireVolume } from '../../wire/volumes.ts'
import { journalSuffix } from '../copying/moves.ts'
import { type CopyOutcome, isCopyOutcome } from '../copying/outcome.ts'
import { giveToApp, keptOwnersFor } from '../copying/owners.ts'
import {
  type Selection,
  takeUnwrittenSnapshot,
  tarOfDirectory,
  tarOfSnapshot,
  type UnwrittenSnapshot,
} from '../copying/reading.ts'
import { type UnpackOptions, unpackInto } from '../copying/unpack.ts'
import { sourceOf } from '../directories.ts'
import { replaceDirectory } from '../disk/system.ts'
import { checkMayUseSnapshot, checkStaysApart, planReplacement } from '../groups/checks.ts'
import type { Home } from '../home.ts'
import { isIdMarker } from '../mounting/id-ranges.ts'
import { hasDirectory, narrowTo, widenTo } from '../mounting/nesting.ts'
import type { NodeVolumes } from '../node-volumes.ts'
import { failedOutcome } from '../snapshots/app-snapshots.ts'
import { type SnapshotOutcome, snapshotMethod } from '../snapshots/methods.ts'
import { isStateFile, stateFileOf } from '../sync/state.ts'
import { innermostFirst, isEncodedPath, namedDirsOf, namesOf, storedPathOf } from './addressing.ts'
import { Merging } from './merging.ts'
import { VolumeReports } from './reports.ts'

const longMs = 6 * 3_600_000
const pollMs = 50
const diskFailures = ['disk-full', 'volume-full', 'volume-failed', 'pack-damaged']

const isPlace = is.object({ name: is.text, path: is.text })
const removeMethod = new PeerMethod('volume.remove-path', {
  request: inHead(isPlace),
  response: nothing(),
  timeoutMs: longMs,
})
const copyInMethod = new PeerUpload('volume.copy-in', {
  request: is.object({ name: is.text, path: is.text, keepsOwners: is.optional(is.boolean) }),
  response: isCopyOutcome,
})
const replaceMethod = new PeerUpload('volume.replace', {
  request: is.object({ name: is.text }),
  response: is.unknown,
})

export interface CopyOutOptions {
  /** By default, the present files are copied. */
  readonly snapshot?: number | undefined
  /** Whether to add the files in which SQLite keeps a database's latest transactions. */
  readonly withLogs?: boolean
}

export class OperatorCommands {
  readonly merging: Merging
  readonly #service: NodeVolumes
  readonly #cluster: ClusterParts
  readonly #reports: VolumeReports

  constructor(service: NodeVolumes) {
    this.#service = service
    this.#cluster = service.deps.cluster
    this.merging = new Merging(service, this)
    this.#reports = new VolumeReports(service)
    this.#cluster.handlers.register({
      calls: {
        ...snapshotMethod.serve(({ name, reason }) => this.snapshot(name, reason)),
        ...removeMethod.serve(({ name, path }) => this.remove(name, path)),
      },
      uploads: {
        ...replaceMethod.serve(({ name }, tar) => this.replace(name, tar).then(() => ({}))),
        ...copyInMethod.serve(({ name, path, keepsOwners }, tar) =>
          this.copyIn(name, path, tar, keepsOwners),
        ),
      },
    })
  }

  list(): Promise<WireVolume[]> {
    return this.#reports.list()
  }

  /** Resolves `given`, a volume or a function that shares one, to the name for other methods. */
  async nameOf(given: string): Promise<string> {
    const { view, users } = this.#service
    await this.#cluster.readBarrier.linearize()
    const route = users.members.routes.get(given)
    return route === undefined || view.get(given) ? given : volumeNameOf(route)
  }

  /** Converts a path as the function `user` sees it into the one that the other methods take. */
  async pathOf(name: string, user: string, path: string): Promise<string> {
    const volume = await this.#service.require(name)
    return storedPathOf(volume, this.#service.users.members.of(name), user, path)
  }

  fnIdsOf(name: string): string[] {
    return this.#service.users.members.of(name).map(({ fn }) => fn.id)
  }

  /** For a restore: assigns the names to this volume, taking them from the app's other volumes. */
  async replaceNames(name: string, names: DirsByName): Promise<void> {
    await this.#service.view.addNames(name, names, true)
  }

  async snapshots(name: string): Promise<VolumeSnapshot[]> {
    const { id } = await this.#service.require(name)
    return this.#cluster.state.volumeSnapshots(id).flatMap(listRow)
  }

  async snapshot(name: string, reason: SnapshotReason): Promise<VolumeSnapshot> {
    const { nodeId, peers } = this.#cluster
    const { home } = await this.#service.settled(name)
    if (home !== nodeId) return snapshotMethod.call(peers, home, { name, reason })
    return (await this.#service.homeOf(name)).snapshot(reason)
  }

  /** Snapshots volumes of one app together, and returns a snapshot or a failure for each. */
  async snapshotTogether(
    names: readonly string[],
    reason: SnapshotReason,
    waitMs = longMs,
  ): Promise<SnapshotOutcome[]> {
    const service = this.#service
    const found = await Promise.all(
      names.map(name => service.settled(name).catch(error => failedOutcome(name, error))),
    )
    const volumes = found.filter((one): one is Volume => 'home' in one)
    const failed = found.filter((one): one is SnapshotOutcome => !('home' in one))
    const options = { reason, waitMs, isPeriodic: false }
    return [...(await service.reconciler.appSnapshots.take(volumes, options)), ...failed]
  }

  async deleteSnapshot(name: string, number: number): Promise<void> {
    const { view, reclaimer } = this.#service
    const volume = await this.#service.require(name)
    view.snapshot(volume, number)
    if (number === volume.move?.restores) throw refusal(`snapshot ${number} is being restored`)
    if (number === volume.last?.number && reclaimer.expendableOf(volume) !== 'all') {
      throw refusal(
        `snapshot ${number} is the last of ${name}, from which it goes on if its directory is ` +
          `lost. First take another with: fnd volumes snapshot ${shellWord(name)}`,
      )
    }
    try {
      await reclaimer.deleteSnapshots(volume, [number])
    } catch (error) {
      if (Object(error).code !== 'volume-changed') throw error
      await this.deleteSnapshot(name, number)
    }
  }

  /** Ends the warning about failovers that left writes behind. */
  async acknowledge(name: string): Promise<void> {
    const volume = await this.#service.require(name)
    if (volume.losses === undefined) return
    await this.#service.view.change(volume, { do: 'acknowledge' }).catch(error => {
      if (Object(error).code !== 'volume-changed') throw error
      return this.acknowledge(name)
    })
  }

  /** Returns whether the home could hand over. If so, even a forced move loses nothing. */
  async move(name: string, to: number, isForced: boolean): Promise<boolean> {
    const { view } = this.#service
    const { home, epoch } = await this.#service.require(name)
    if (view.node(to) === undefined) throw new FndError('node-not-found')
    if (!view.isConnected(to)) throw refusal(`${view.nodeText(to)} does not respond`)
    if (!view.candidates().includes(to))
      throw refusal(`${view.nodeText(to)} is drained; first run: fnd nodes undrain ${to}`)
    const problem =
      (await this.#reports.problemOf(name)) ??
      (home === to ? undefined : await this.#whyNoSnapshot(name))
    if (problem === undefined) {
      await checkStaysApart(this.#service, name, to)
      if (home !== to) await this.#relocate(name, () => ({ do: 'move', to }))
      return true
    }
    await checkMayUseSnapshot(this.#service, name, problem, one => this.#reports.problemOf(one))
    if (!isForced)
      throw refusal(`${problem}. Repair that, or pass --force to go on from the last snapshot`)
    await this.#takeOver(name, epoch, { to })
    return false
  }

  /** Gives a member of a replica group an empty directory, and returns its node. */
  async replaceMember(name: string): Promise<number> {
    await this.#service.require(name)
    const to = await planReplacement(this.#service, name, one => this.#reports.problemOf(one))
    await this.#relocate(name, () => ({ do: 'replace', to }))
    return to
  }

  async restore(name: string, restores: number): Promise<void> {
    const volume = await this.#service.require(name)
    this.#service.view.snapshot(volume, restores)
    if ((await this.#reports.arrivalProblemOf(volume)) !== undefined)
      return this.#takeOver(name, volume.epoch, { to: volume.home, restores })
    await this.#relocate(name, ({ home }) => ({ do: 'move', to: home, restores }))
  }

  /** Removes a path or the volume. Without a path, or with the only one, snapshots go too. */
  async remove(name: string, path?: string): Promise<void> {
    const { nodeId, peers, state } = this.#cluster
    const { users, dirs } = this.#service
    const { id, home: node } = await this.#service.require(name)
    const checkUnused = () => {
      const user = users.members
        .of(name)
        .find(route => path === undefined || mountedDirsOf([route]).includes(path))
      if (user === undefined) return
      const fix =
        layoutSetting in user.fn.annotations
          ? 'deploy it without that mount'
          : 'change its --volume'
      const who = `${user.app.name}/${user.fn.name}`
      throw refusal(`${who} still mounts it. First run fnd fns rm, or ${fix}`)
    }
    checkUnused()
    if (path !== undefined) {
      if (node !== nodeId) return removeMethod.call(peers, node, { name, path })
      const home = await this.#service.homeOf(name)
      const source = sourceOf(dirs.dirOf(home.first), path)
      const all = readdirSync(join(dirs.dirOf(home.first), 'files')).filter(one => !isRecord(one))
      if (!all.includes(encodeURIComponent(path)))
        return this.#removeFiles(home, path, innermostFirst(all.map(decodeURIComponent)))
      if (all.length > 1 || users.members.byVolume.has(name)) {
        return home.exclusively('removal', async () => {
          checkUnused()
          // A narrowed path is moved out of `source` at its first mount, which may be yet to come.
          for (const mounted of mountedDirsOf(users.members.of(name)))
            narrowTo(dirs.dirOf(home.first), mounted)
          rmSync(stateFileOf(source), { force: true })
          dirs.discard(source, dirs.dirOf(home.first))
          await this.#service.space.measureNow(home)
        })
      }
    }
    const outcome = await state.propose({ type: 'volume.delete', id })
    if (!outcome.ok) throw new FndError(outcome.code)
  }

  /** Returns a tar of a path. */
  async copyOut(
    name: string,
    path: string,
    options: CopyOutOptions,
  ): Promise<AsyncIterable<Uint8Array>> {
    const service = this.#service
    const selectIn = (volumePaths: readonly string[]): Selection => ({
      names: namesOf(path, innermostFirst(volumePaths)),
      topName: basename(resolve(path)),
      withLogs: options.withLogs ?? false,
    })
    const number = options.snapshot ?? (await this.#snapshotIfRoom(name))?.number
    if (number === undefined) {
      const files = join(service.dirs.dirOf(await this.#requireOwn(name)), 'files')
      const selection = selectIn(readdirSync(files).map(decodeURIComponent))
      const tar = await tarOfDirectory(service, name, selection)
      if (tar === undefined) throw notFound(`${name} has no ${path}`)
      return tar
    }
    const snapshot = service.view.snapshot(await service.require(name), number)
    const tar = await tarOfSnapshot(service, snapshot, selectIn(Object.keys(snapshot.sizes)))
    if (tar === undefined) throw notFound(`snapshot ${number} of ${name} has no ${path}`)
    return tar
  }

  /** For a backup of a volume whose snapshot has no room. */
  async takeUnwrittenSnapshot(name: string): Promise<UnwrittenSnapshot> {
    await this.#requireOwn(name)
    return takeUnwrittenSnapshot(this.#service, name)
  }

  /** Unpacks a tar into a path. The app stops only while the files are renamed into place. */
  async copyIn(
    name: string,
    path: string,
    tar: AsyncIterable<Uint8Array>,
    keepsOwners = false,
  ): Promise<CopyOutcome> {
    const { nodeId, peers } = this.#cluster
    const { dirs, users } = this.#service
    const volume = await this.#service.settled(name)
    const { home: node, last } = volume
    const names = namesOf(path, [
      ...mountedDirsOf(users.members.of(name)),
      ...Object.keys(last?.sizes ?? {}),
    ])
    if (node !== nodeId)
      return copyInMethod.send(
        peers,
        node,
        { name, path, ...(keepsOwners && { keepsOwners }) },
        tar,
      )
    const home = await this.#service.homeOf(name)
    await using scratch = dirs.scratch(dirs.dirOf(home.first))
    const owners = keepsOwners ? keptOwnersFor(this.#service, home) : {}
    await this.#unpack(tar, scratch.dir, users.settingsOf(name).limitBytes, owners)
    // A service that is stopped may never have mounted its names.
    await this.#service.view.addNames(
      name,
      Object.fromEntries(namedDirsOf(volume, users.members.of(name))),
    )
    return await home.exclusively('copy', async () => {
      const previous = home.volume?.last?.number
      const [top = '', ...below] = names
      const base = join(dirs.dirOf(home.first), 'files', top)
      const volumePath = decodeURIComponent(top)
      // The function may not have started since its path was widened or narrowed.
      const isMounted = mountedDirsOf(users.members.of(name)).includes(volumePath)
      if (isMounted) narrowTo(dirs.dirOf(home.first), volumePath)
      await makeDir(base, 0o755)
      if (isMounted) widenTo(dirs.dirOf(home.first), volumePath)
      if (!keepsOwners) await giveToApp(this.#service, name, scratch.dir, base)
      // A project's files include keys and configuration, whose modes servers check.
      const keepsReplacedOwners = !keepsOwners && existsSync(stateFileOf(base))
      const options = { keepsOwners, keepsReplacedOwners, journal: scratch.dir + journalSuffix }
      const { databases } = await dirs.run('mergeInto', scratch.dir, base, below, options)
      await dirs.run('syncFileSystem', base)
      return { databases, previous }
    })
  }

  /** Replaces everything by a tar that has a directory for each path, under its encoded name. */
  async replace(name: string, tar: AsyncIterable<Uint8Array>): Promise<void> {
    const { nodeId, peers } = this.#cluster
    const { dirs, space } = this.#service
    const { home: node } = await this.#service.settled(name)
    if (node !== nodeId) {
      await replaceMethod.send(peers, node, { name }, tar)
      return
    }
    const home = await this.#service.homeOf(name)
    await using scratch = dirs.scratch(dirs.dirOf(home.first))
    const draft = join(scratch.dir, 'files')
    mkdirSync(draft)
    // A backup may hold a volume that was above its limit, which can be raised only afterwards.
    await this.#unpack(tar, draft, Infinity, {
      isExact: true,
      // A container may have several users. The files of a process get its user when it starts.
      withOwners: process.geteuid?.() === 0,
    })
    const tops = readdirSync(draft)
    // A path's directory must not be a link, because the mount would follow it.
    const isValid = (top: string) =>
      isRecord(top)
        ? lstatSync(join(draft, top)).isFile()
        : isEncodedPath(top) && hasDirectory(draft, top)
    const stray = tops.find(top => !isValid(top))
    if (stray !== undefined) throw refusal(`${stray} is not the directory of a path`)
    await home.exclusively('copy', async () => {
      const files = join(dirs.dirOf(home.first), 'files')
      chmodSync(draft, lstatSync(files).mode)
      replaceDirectory(Buffer.from(draft), Buffer.from(files))
      await dirs.run('syncFileSystem', files)
      await space.measureNow(home)
    })
  }

  async #unpack(
    tar: AsyncIterable<Uint8Array>,
    dir: string,
    limitBytes: number,
    options: UnpackOptions = {},
  ): Promise<void> {
    const { dirs } = this.#service
    let roomBytes = limitBytes
    const admit = async (bytes: number): Promise<void> => {
      roomBytes -= bytes
      if (roomBytes < 0) throw new FndError('volume-full', { detail: 'raise --volume-size' })
      await this.#service.reclaimer.relieveBefore(bytes)
      if (spaceForVolumes(dir).spareBytes < bytes) throw new FndError('disk-full')
    }
    await unpackInto(tar, dir, { ...options, admit, write: dirs.writeBatch }).catch(cause =>
      Promise.reject(operationalError(cause, 'volume-refused')),
    )
    await dirs.run('syncFileSystem', dir)
  }

  async #snapshotIfRoom(name: string): Promise<VolumeSnapshot | undefined> {
    try {
      return await this.snapshot(name, routine)
    } catch (error) {
      if (error instanceof FndError && error.code === 'disk-full') return undefined
      throw error
    }
  }

  /** Rejects unless this node is the home. Without a snapshot, no other node has the files. */
  async #requireOwn(name: string): Promise<Volume> {
    const volume = await this.#service.require(name)
    if (volume.home === this.#cluster.nodeId) return volume
    const home = this.#service.view.nodeText(volume.home)
    const detail = `no snapshot of ${name} fits; run this command against ${home}, which needs none`
    throw new FndError('disk-full', { detail })
  }

  /** The app stops meanwhile, so that it cannot replace a directory of the path with a link. */
  async #removeFiles(home: Home, path: string, volumePaths: readonly string[]): Promise<void> {
    const { dirs, space } = this.#service
    const names = namesOf(path, volumePaths)
    if (names.length === 1)
      throw refusal(`name a file in ${path}, or a path as fnd volumes lists it`)
    const files = join(dirs.dirOf(home.first), 'files')
    if (!(await dirs.run('hasMatches', files, names)))
      throw notFound(`${home.first.name} has no ${path}`)
    await home.exclusively('removal', async () => {
      await dirs.run('removeMatches', files, names)
      await dirs.run('syncFileSystem', files)
      await space.measureNow(home)
    })
  }

  /** Why snapshots fail. Rejects on a transient failure, which is no reason to give up writes. */
  async #whyNoSnapshot(name: string): Promise<string | undefined> {
    try {
      await this.snapshot(name, routine)
      return undefined
    } catch (error) {
      if (!(error instanceof FndError && diskFailures.includes(error.code))) throw error
      return `no snapshot of ${name} can be taken: ${error.message}`
    }
  }

  #takeOver(name: string, epoch: number, target: NonNullable<Volume['move']>): Promise<void> {
    return this.#relocate(name, volume => {
      // A failover or another operator was first, and the new home may have taken writes.
      const hasOpened = target.restores !== undefined && volume.phase !== 'arriving'
      if (volume.epoch !== epoch || hasOpened) throw new FndError('volume-changed')
      return { do: 'take-over', ...target }
    })
  }

  /** Makes a change that leads to a new epoch, and waits until that is open. */
  async #relocate(name: string, changeOf: (volume: Volume) => VolumeChange): Promise<void> {
    const service = this.#service
    const found = await service.require(name)
    const isPlanned = changeOf(found).do === 'move'
    const before = isPlanned ? await service.settled(name) : found
    if (isPlanned && before.phase !== 'open') throw refusal(`${name} is already being moved`)
    try {
      await service.view.change(before, changeOf(before))
    } catch (error) {
      const isOvertaken =
        Object(error).code === 'volume-changed' && service.view.get(name)?.epoch === before.epoch
      if (isOvertaken) return this.#relocate(name, changeOf)
      throw error
    }
    for (;;) {
      await sleep(this.#cluster.clock, pollMs)
      const volume = await service.require(name)
      if (volume.epoch > before.epoch && volume.phase !== 'arriving') return
      if (volume.phase === 'open') throw refusal(`${name} stays as it was: ${volume.failure}`)
      const detail = service.whyLost(volume) ?? (await this.#reports.arrivalProblemOf(volume))
      if (detail !== undefined) throw new FndError('volume-unavailable', { detail })
    }
  }
}

/** Whether this is an id marker or sync state, which lie beside the directories of the paths. */
function isRecord(name: string): boolean {
  return isIdMarker(name) || isStateFile(name)
}

function refusal(detail: string): FndError {
  return new FndError('volume-refused', { detail })
}

function notFound(detail: string): FndError {
  return new FndError('volume-not-found', { detail })
}
