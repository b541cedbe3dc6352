/**
 * A named volume that replaces a writable upload takes over what containers have written there.
 *
 * Each node claims the files of its containers. Before the new version first mounts the volume, the
 * nodes stop those containers and send their files to the home, which merges them. Files that miss
 * that moment are delivered in the background, and `fnd status` names them while that fails.
 */

import { join } from 'node:path'
import { FndError, ignoreOperational } from '../../base/errors.ts'
import { asFndError, contain } from '../../base/faults.ts'
import type { Logger } from '../../base/log.ts'
import { SingleFlight } from '../../base/serial.ts'
import * as is from '../../base/shape.ts'
import { operationalError } from '../../cluster/files/kind.ts'
import { inHead, nothing } from '../../cluster/link/formats.ts'
import { PeerMethod } from '../../cluster/link/peer-method.ts'
import type { FnSpec } from '../../exec/driver.ts'
import { volumeNameOf, volumeSettings } from '../../model/volumes/volume-settings.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { VolumeGate } from '../gate.ts'
import type { MountDeps } from '../mounting/mount-deps.ts'
import type { VolumeReconciler } from '../reconciler.ts'
import { freezeWritersOf, placeOf } from '../sync/mounts.ts'
import { claimHere, newTargetsOf } from './claims.ts'
import type { UploadSet } from './sets.ts'
import { WrittenUploads } from './written-uploads.ts'

export interface TakeoverDeps extends MountDeps {
  readonly log: Logger
  readonly reconciler: VolumeReconciler
  /** The functions that have a volume. */
  readonly routes: ReadonlyMap<string, FnRoute>
}

/** Responds when the node has stopped the claimed containers, and has tried to send their files. */
const collectMethod = new PeerMethod('volume.collect-uploads', {
  request: inHead(is.object({ fnId: is.text })),
  response: nothing(),
  timeoutMs: 60_000,
})

const deliverEveryMs = 10_000
/**
 * How long files are kept that no volume wants. The deploy that claimed them may have failed before
 * it reached their service, and been given up.
 */
const unwantedMsMax = 7 * 24 * 3_600_000
const stopReason = 'its files are moving into a volume'
const unit = { operation: 'keeping a volume' }

export class UploadTakeover {
  readonly #deps: TakeoverDeps
  readonly #sets: WrittenUploads
  readonly #claiming = new SingleFlight(() => this.#claimAll())
  readonly #delivering = new SingleFlight(() => this.#deliverAll())
  /** Why the last delivery failed, by `app/function`. */
  #failures = new Map<string, string>()
  /** The directories of the sets whose claim is damaged. */
  #damaged: readonly string[] = []
  #deliveredMs = -Infinity

  constructor(deps: TakeoverDeps) {
    const { cluster, dirs } = deps
    this.#deps = deps
    this.#sets = new WrittenUploads(cluster, dirs)
    this.#lendTakenMounts()
    cluster.problems.add(() =>
      Array.from(this.#failures, ([name, reason]) => ({
        code: 'volume-files-waiting',
        message: `files that ${name} wrote on this node have not reached its volume: ${reason}`,
        subject: name,
        hint: `fnd keeps trying; until then, keep this node running and do not delete ${this.#sets.root}`,
      })),
    )
    cluster.problems.add(() =>
      this.#damaged.map(dir => ({
        code: 'volume-files-waiting',
        message: `the files in ${dir} cannot reach a volume, because their claim.json is damaged`,
        subject: dir,
        hint: 'copy what you need with fnd volumes cp, and then delete the directory',
      })),
    )
    cluster.handlers.register({
      calls: collectMethod.serve(async ({ fnId }) => {
        await cluster.readBarrier.linearize()
        await this.#stopHere(fnId)
        await this.#delivering.runFresh()
      }),
    })
  }

  /** Call it regularly, and when a function with a volume has changed. */
  update(): void {
    const { routes, cluster } = this.#deps
    if (routes.values().some(route => route.rollout !== undefined))
      contain(unit, () => this.#claiming.runFresh())
    if (cluster.clock.monotonicMs() - this.#deliveredMs < deliverEveryMs) return
    this.#deliveredMs = cluster.clock.monotonicMs()
    contain(unit, () => this.#delivering.runFresh())
  }

  /**
   * Stops the claimed containers on all nodes, and collects their files. Call it before taking the
   * gate's lock, because it lets running calls finish.
   */
  async collect({ fnId, volume }: FnSpec): Promise<void> {
    const { store, peers } = this.#deps.cluster
    const route = store.routes.fnById(fnId)
    const targets = volume?.mounts?.map(one => one.target) ?? []
    if (route?.rollout?.failure !== undefined || newTargetsOf(route, targets).length === 0) return
    await Promise.all([this.#stopHere(fnId), collectMethod.gather(peers, { fnId })])
  }

  /** Call it with the gate's lock. `dir` is the directory of the volume's epoch. */
  async merge(spec: FnSpec, dir: string, gate: VolumeGate): Promise<void> {
    const { cluster, dirs, exec, log } = this.#deps
    for (const set of this.#sets.list().filter(one => one.fnId === spec.fnId)) {
      const points = set.targets.map(path => ({ path }))
      for (const mount of spec.volume?.mounts ?? []) {
        const path = set.mounts[mount.target]
        if (path === undefined) continue
        const bundle = await cluster.replicator.ensure(set.hash).catch(ignoreOperational)
        const treesDir = cluster.store.bundles.trees.layout.dir
        await using scratch = dirs.scratch(dir)
        await using _ = await freezeWritersOf(gate, mount)
        gate.wasUsed = true
        await dirs.run('mergeUpload', {
          ...placeOf({ spec, dir, gate, scratch: scratch.dir, points }, { ...mount, ignored: [] }),
          copy: join(set.dir, path),
          files: bundle && { treesDir, hash: set.hash, path },
        })
        this.#sets.markTaken(set, path)
        // If the new version fails, the previous one must not start again without its files.
        exec.specs.lendVolumePath(spec.fnId, mount.target)
        const details = { volume: spec.volume?.name, path: mount.name }
        log.info(details, 'a volume has adopted the files of an instance')
      }
    }
  }

  /**
   * Repeats the `lendVolumePath` calls of `merge` after a restart of fnd. A set is kept until its
   * rollout ends for this purpose.
   */
  #lendTakenMounts(): void {
    const { cluster, exec } = this.#deps
    for (const { fnId, taken } of this.#sets.list()) {
      const route = cluster.store.routes.fnById(fnId)
      if (route?.rollout === undefined || taken.length === 0) continue
      for (const target of taken) exec.specs.lendVolumePath(fnId, target)
      exec.invocations.routeChanged(fnId, route)
    }
  }

  async #claimAll(): Promise<void> {
    for (const route of this.#deps.routes.values())
      if (route.rollout !== undefined) await claimHere(this.#deps.exec, route, targetsOf(route))
  }

  async #stopHere(fnId: string): Promise<void> {
    const { cluster, exec } = this.#deps
    const route = cluster.store.routes.fnById(fnId)
    const keys = (await claimHere(exec, route, targetsOf(route))).map(spec => spec.key)
    await exec.runner.evict(({ key }) => keys.includes(key), stopReason)
    await exec.docker.driver.uploads.stopClaimed(fnId)
  }

  async #deliverAll(): Promise<void> {
    const { cluster } = this.#deps
    const failures = new Map<string, string>()
    const sets = this.#sets.list()
    this.#damaged = sets.filter(set => set.isDamaged).map(set => set.dir)
    for (const set of sets.filter(one => !one.isDamaged)) {
      const route = cluster.store.routes.fnById(set.fnId)
      try {
        const isExpired = cluster.clock.nowMs() - set.changedMs > unwantedMsMax
        if (route && targetsOf(route).some(target => target in set.mounts))
          await this.#deliver(set, route)
        else if (
          route?.rollout === undefined &&
          (isExpired || Object.keys(set.mounts).length === 0)
        )
          await this.#sets.remove(set)
      } catch (cause) {
        const { message } = asFndError(operationalError(cause, 'volume-failed'), unit)
        if (route !== undefined) failures.set(`${route.app.name}/${route.fn.name}`, message)
      }
    }
    this.#failures = failures
  }

  async #deliver(set: UploadSet, route: FnRoute): Promise<void> {
    const { cluster, reconciler, exec, dirs } = this.#deps
    const volume = reconciler.view.get(volumeNameOf(route))
    if (volume === undefined) return
    if (volume.home !== cluster.nodeId) return this.#sets.send(set, volume.home)
    if (route.rollout?.failure !== undefined) {
      const message = 'they wait for a successful rollout of the change that adds their volume'
      throw new FndError('volume-busy', { message })
    }
    const home = reconciler.homes.get(volume.name)
    // During a rollout, the start of the new version merges the files.
    if (route.rollout !== undefined || !home?.mayWrite) return
    const spec = exec.specs.of(route)
    const merge = () => home.gate.frozen(() => this.merge(spec, dirs.dirOf(volume), home.gate))
    await home.exclusively('copy', merge, [route.fn.name])
  }
}

function targetsOf(route: FnRoute | undefined): string[] {
  return volumeSettings(route?.fn.annotations).mounts.map(one => one.target)
}
