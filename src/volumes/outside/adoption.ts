/**
 * A path that is added to a volume adopts what running instances have written there, on any node.
 *
 * Before the home first mounts the path, every node stops its `OutsideWriters`, and the other nodes
 * send what those leave as `RescuedFiles`. The largest set becomes the path. A set that misses this
 * moment is delivered in the background, and `fnd status` names it while that fails.
 */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { asFndError, contain } from '../../base/faults.ts'
import type { Logger } from '../../base/log.ts'
import { Serial, SingleFlight } from '../../base/serial.ts'
import * as is from '../../base/shape.ts'
import { backoffMs } from '../../base/time/backoff.ts'
import { operationalError } from '../../cluster/files/kind.ts'
import { inHead, nothing } from '../../cluster/link/formats.ts'
import { PeerMethod } from '../../cluster/link/peer-method.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import type { FnSpec } from '../../exec/driver.ts'
import { openToAll } from '../../exec/service/copies.ts'
import { findWritten } from '../../exec/service/written.ts'
import type { Volume } from '../../model/volumes/volume.ts'
import { pathsOutside, volumeSettings } from '../../model/volumes/volume-settings.ts'
import type { Warning } from '../../model/warnings/health.ts'
import { sourceOf } from '../directories.ts'
import { isSubvolume } from '../disk/btrfs.ts'
import { moveUnlessTaken } from '../mounting/nesting.ts'
import type { VolumeReconciler } from '../reconciler.ts'
import { type Amount, mostWrittenFirst } from './outside-files.ts'
import { RescuedFiles } from './rescued.ts'
import type { RescuedSet } from './rescued-sets.ts'
import { OutsideWriters, type OutsideWritersDeps, type WrittenFiles } from './writers.ts'

export interface AdoptionDeps extends OutsideWritersDeps {
  readonly cluster: ClusterParts
  readonly log: Logger
  readonly reconciler: VolumeReconciler
  /** Whether the function runs as a user that fnd does not know, and so cannot make the owner. */
  readonly hasOwnUser: (spec: FnSpec) => boolean
}

/** Responds when the node has stopped its writers, and has tried to send their files. */
const collectMethod = new PeerMethod('volume.collect-files', {
  request: inHead(is.object({ fnId: is.text, paths: is.array(is.text) })),
  response: nothing(),
  // Limits how long requests to the function wait for the other nodes.
  timeoutMs: 20_000,
})

const retryMs = { first: 1000, max: 60_000 }
const unit = { operation: 'keeping a volume' }

export class Adoption implements Disposable {
  readonly #deps: AdoptionDeps
  readonly #writers: OutsideWriters
  readonly #rescued: RescuedFiles
  /** A lock, so that no set is taken twice: a volume may move to or from this node at any time. */
  readonly #lock = new Serial()
  readonly #delivering = new SingleFlight(() => this.#deliverAll())
  /** Why the last delivery failed, by the name of the volume. */
  #failures = new Map<string, string>()
  #retries = 0
  #cancelRetry: (() => void) | undefined
  #isClosed = false

  constructor(deps: AdoptionDeps) {
    const { cluster, dirs } = deps
    this.#deps = deps
    this.#writers = new OutsideWriters(deps, this.#deliverSoon)
    this.#rescued = new RescuedFiles(cluster, dirs, this.#deliverSoon)
    cluster.problems.add(() => this.#warnings())
    cluster.handlers.register({
      calls: collectMethod.serve(async ({ fnId, paths }) => {
        await cluster.readBarrier.linearize()
        await this.#writers.stop(fnId, paths)
        await this.#delivering.runFresh()
      }),
    })
    this.#deliverSoon()
  }

  update(): void {
    this.#writers.update()
  }

  /**
   * Stops the outside writers on all nodes, after their calls finish. Do not hold the gate's lock,
   * because those calls may be waiting for it.
   */
  async stopWriters({ fnId, volume }: FnSpec): Promise<void> {
    const { name = '', paths = [] } = volume ?? {}
    const isFirstMount = this.#pathsBeingAdded(name).some(path => paths.includes(path))
    await Promise.all([
      this.#writers.stop(fnId, paths),
      isFirstMount && collectMethod.gather(this.#deps.cluster.peers, { fnId, paths }),
    ])
  }

  /** Moves the files written at `path` into the volume. Needs the gate's lock, or a closed gate. */
  async adopt(name: string, path: string): Promise<void> {
    const { routes, reconciler, exec } = this.#deps
    const volume = reconciler.homes.get(name)?.volume
    if (volume === undefined) return
    const fnId = routes.get(name)?.fn.id ?? ''
    const rescuedSets = () => this.#setsOf(volume).filter(set => set.path === path)
    if (!this.#writers.hasExited(fnId) && rescuedSets().length === 0) return
    const placeAll = async (fileSets: WrittenFiles[]): Promise<void> => {
      const sets: (WrittenFiles | (RescuedSet & Amount))[] = [...fileSets]
      for (const set of rescuedSets())
        sets.push({ ...set, ...(await findWritten([{ path: set.dir, label: '' }])) })
      // If the new version fails, the previous one must not start again without its files.
      if (sets.length > 0 && this.#pathsOf(name).includes(path))
        exec.specs.lendVolumePath(fnId, path)
      for (const set of sets.sort(mostWrittenFirst)) await this.#take(volume, path, set)
    }
    await this.#lock.run(() => this.#writers.offer(fnId, path, placeAll))
  }

  [Symbol.dispose](): void {
    this.#isClosed = true
    this.#cancelRetry?.()
    this.#writers[Symbol.dispose]()
  }

  async #take(volume: Volume, path: string, set: WrittenFiles | RescuedSet): Promise<void> {
    const { dirs } = this.#deps
    await using scratch = dirs.scratch(dirs.dirOf(volume))
    const draft = join(scratch.dir, 'adopted')
    if ('dir' in set) {
      // Nothing can be renamed into a subvolume. A crash before the removal of the set leaves a
      // second copy, which is then saved beside the first.
      const from = isSubvolume(dirs.dirOf(volume)) ? draft : set.dir
      if (from === draft) await dirs.run('copyHeldDir', { root: set.dir, names: [] }, draft, [])
      await this.#openToContainer(volume, from)
      await this.#place(volume, path, from)
      return this.#rescued.remove(set)
    }
    await set.copyTo(draft)
    // Databases and SSH servers refuse files that others may write.
    if (!set.isOfImage) await this.#openToContainer(volume, draft)
    await this.#place(volume, path, draft)
    set.markTaken()
  }

  async #openToContainer({ name }: Volume, dir: string): Promise<void> {
    const { routes, exec, hasOwnUser } = this.#deps
    const route = routes.get(name)
    if (route !== undefined && hasOwnUser(exec.specs.of(route))) await openToAll(dir)
  }

  /**
   * Two sets of files are never merged, because that could pair a database with another's log. If
   * the path has files already, the set becomes a further path, which nothing mounts.
   */
  async #place(volume: Volume, path: string, from: string): Promise<void> {
    const { dirs, log, reconciler } = this.#deps
    const { name } = volume
    await dirs.run('syncFileSystem', from)
    const dir = dirs.dirOf(volume)
    const target = sourceOf(dir, path)
    // Even an empty directory cannot be replaced under a process that has it mounted.
    const isInUse = reconciler.homes.get(name)?.gate.hasWriters && existsSync(target)
    if (!isInUse && moveUnlessTaken(from, target))
      return log.info({ volume: name, path }, 'a volume has adopted the files of an instance')
    let number = 1
    while (!moveUnlessTaken(from, sourceOf(dir, `${path}.unmerged-${number}`))) number += 1
    log.warn(
      { volume: name, path: `${path}.unmerged-${number}` },
      'the volume has files already, so those of an instance were saved beside them',
    )
  }

  readonly #deliverSoon = (): void => {
    contain(unit, () => this.#delivering.runFresh())
  }

  async #deliverAll(): Promise<void> {
    const { cluster, reconciler, routes } = this.#deps
    if (this.#isClosed) return
    this.#cancelRetry?.()
    for (const set of this.#rescued.list())
      if (cluster.state.isVolumeDeleted(set.volumeId)) this.#rescued.remove(set)
    const failures = new Map<string, string>()
    for (const volume of reconciler.view.all()) {
      try {
        if (volume.home === cluster.nodeId) await this.#adoptLateSets(volume)
        else await this.#sendToHome(volume)
      } catch (cause) {
        if (this.#isClosed) return
        const error = asFndError(operationalError(cause, 'volume-failed'), unit)
        failures.set(volume.name, error.message)
      }
    }
    this.#failures = failures
    // A writer may exit before its volume has a home, or the volume may move away from it.
    const hasWriters = routes.values().some(({ fn }) => this.#writers.hasExited(fn.id))
    this.#retries = hasWriters || this.#rescued.list().length > 0 ? this.#retries + 1 : 0
    if (this.#retries === 0 || this.#isClosed) return
    const delayMs = backoffMs(this.#retries, retryMs.first, retryMs.max)
    this.#cancelRetry = cluster.clock.after(delayMs, this.#deliverSoon)
  }

  /** Saves the files of exited writers to disk, where they survive a restart of fnd. */
  async #saveWrittenFiles(volume: Volume): Promise<void> {
    const fnId = this.#deps.routes.get(volume.name)?.fn.id ?? ''
    for (const path of this.#pathsOf(volume.name)) {
      const saveAll = async (fileSets: WrittenFiles[]): Promise<void> => {
        for (const { copyTo, markTaken } of fileSets) {
          await this.#rescued.add(volume.id, path, copyTo)
          markTaken()
        }
      }
      await this.#lock.run(() => this.#writers.offer(fnId, path, saveAll))
    }
  }

  async #sendToHome(volume: Volume): Promise<void> {
    await this.#saveWrittenFiles(volume)
    await this.#lock.run(async () => {
      // A set that is too large for the home must not hold up the others.
      const errors: unknown[] = []
      for (const set of this.#setsOf(volume))
        await this.#rescued.send(set, volume.home).catch(error => errors.push(error))
      if (errors.length > 0) throw errors[0]
    })
  }

  /** Adopts the sets that missed the first mount. Restarts the app, like any copy into a volume. */
  async #adoptLateSets(volume: Volume): Promise<void> {
    const { name } = volume
    const home = this.#deps.reconciler.homes.get(name)
    // The new version may have failed before it could mount the path, as on a full disk.
    if (this.#deps.routes.get(name)?.rollout?.failure) await this.#saveWrittenFiles(volume)
    const paths = new Set(this.#setsOf(volume).map(({ path }) => path))
    if (paths.size === 0 || !home?.mayWrite || this.#pathsBeingAdded(name).length > 0) return
    // After a failed rollout, a writer with the app's real data may still run, on any node.
    const rollout = this.#deps.routes.get(name)?.rollout
    const mounted = volumeSettings(rollout?.previous.annotations).paths
    if (rollout !== undefined && pathsOutside([...paths], mounted).length > 0) {
      const message = 'they wait for a successful rollout of the change that adds their path'
      throw new FndError('volume-busy', { message })
    }
    await home.exclusively('copy', async () => {
      for (const path of paths) await this.adopt(name, path)
    })
  }

  #setsOf({ id }: Volume): RescuedSet[] {
    return this.#rescued.list().filter(({ volumeId }) => volumeId === id)
  }

  #pathsOf(name: string): readonly string[] {
    return volumeSettings(this.#deps.routes.get(name)?.fn.annotations).paths
  }

  #pathsBeingAdded(name: string): string[] {
    const rollout = this.#deps.routes.get(name)?.rollout
    if (rollout === undefined || rollout.failure !== undefined) return []
    return pathsOutside(this.#pathsOf(name), volumeSettings(rollout.previous.annotations).paths)
  }

  #warnings(): Warning[] {
    const dir = join(this.#deps.dirs.root, 'rescued')
    return Array.from(this.#failures, ([name, reason]) => ({
      code: 'volume-files-waiting',
      message: `files that ${name} wrote on this node have not reached its volume: ${reason}`,
      subject: name,
      hint: `fnd keeps trying; until then, keep this node running and do not delete ${dir}`,
    }))
  }
}
