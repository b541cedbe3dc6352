/**
 * Keeps the synced folders of this node's volumes at their wanted files. It compares them whenever
 * those change or a volume opens, and then restarts the services that a rollback has asked for.
 * Requests only wait for this (`waiter.ts`), so nothing is lost if the home is away meanwhile.
 */

import { FndError } from '../../base/errors.ts'
import { asFndError, contain } from '../../base/faults.ts'
import type { Logger } from '../../base/log.ts'
import { Serial } from '../../base/serial.ts'
import { sleep } from '../../base/time/wait.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import { hasReplacedOn } from '../../model/deploys/rollout.ts'
import { type RestartRequest, restartRequestOf } from '../../model/named-volumes/wanted-files.ts'
import type { Fn } from '../../model/objects.ts'
import { mountsOf } from '../../model/volumes/volume-settings.ts'
import type { FnRoute } from '../../store/state/state.ts'
import { type Directories, sourceOf } from '../directories.ts'
import type { Home } from '../home.ts'
import type { FunctionUsers } from '../users.ts'
import type { Inspection, UpdateRequest } from './apply.ts'
import { freezeWritersOf, keyOf, mountedPathsOf } from './mounts.ts'
import { type ChangedService, isDue, restartServices } from './restarts.ts'
import { findWantedFiles } from './wanted.ts'

interface Deps {
  readonly cluster: ClusterParts
  readonly dirs: Directories
  readonly users: FunctionUsers
  readonly log: Logger
}

/** The mounts of one named volume. */
interface Folder {
  readonly appId: string
  readonly name: string
  readonly dir: string
  /** By the key of the mount. */
  readonly routes: Map<string, FnRoute>
}

interface Finding extends Inspection, Pick<UpdateRequest, 'source' | 'keys' | 'files'> {
  /** The services that a restart would make read their files, by the key of the mount. */
  readonly running: ReadonlyMap<string, Fn>
  /** The stored request, unless it has been carried out. */
  readonly request: RestartRequest | undefined
}

interface Progress {
  readonly passes: Serial
  /** The wanted files for which a pass has last started by itself, as JSON. */
  wanted?: string | undefined
  /** By function: the request for which it was last restarted. */
  readonly restartIds: Map<string, string>
}

/** A request that waits for the files of these functions. */
export interface Waiting {
  readonly fnIds: readonly string[]
  readonly restart?: RestartRequest | undefined
}

const retryMs = 5000

export class FileReconciler {
  readonly #deps: Deps
  readonly #homes: ReadonlyMap<string, Home>
  readonly #progress = new WeakMap<Home, Progress>()

  constructor(deps: Deps, homes: ReadonlyMap<string, Home>) {
    this.#deps = deps
    this.#homes = homes
  }

  /** Starts a pass for each volume whose wanted files have changed. It never waits. */
  update(): void {
    for (const home of this.#homes.values()) {
      const progress = this.#progressOf(home)
      const wanted = this.#wantedTextOf(home)
      if (wanted === progress.wanted) continue
      progress.wanted = wanted
      if (wanted === undefined) continue
      const unit = { operation: 'applying mounted files', details: { volume: home.first.name } }
      contain(unit, () =>
        this.reconcile(home).catch(async cause => {
          const { code, message } = asFndError(cause, unit)
          if (code !== 'volume-busy')
            this.#deps.log.warn({ ...unit.details, reason: message }, 'cannot apply mounted files')
          await sleep(this.#deps.cluster.clock, retryMs)
          progress.wanted = undefined
        }),
      )
    }
  }

  /**
   * Makes one pass. Returns the running services whose files have changed, and those that have been
   * restarted for the waiting request, also by an earlier pass. Rejects with `FndError`.
   */
  reconcile(home: Home, waiting?: Waiting): Promise<ChangedService[]> {
    const { passes, restartIds } = this.#progressOf(home)
    const isAwaited = ({ routes }: Folder): boolean =>
      routes.values().some(({ fn }) => waiting?.fnIds.includes(fn.id) ?? true)
    return passes.run(async () => {
      const changed: ChangedService[] = []
      for (const folder of this.#foldersOf(home).filter(isAwaited))
        changed.push(...(await this.#reconcileFolder(home, folder, waiting)))
      const restarted = [...restartIds].filter(([, id]) => id === waiting?.restart?.id)
      return [
        ...restarted.map(([fnId]) => ({ fnId, differs: true, isRestarted: true })),
        ...changed,
      ]
    })
  }

  /**
   * Undefined while no pass should start by itself. A rollout changes the files only once its old
   * version has stopped, and a release command has files of its own, so a pass follows them.
   */
  #wantedTextOf(home: Home): string | undefined {
    const members = this.#deps.users.members.of(home.first.name)
    if (!isOpen(home) || home.hasCommands || members.some(isInRollout)) return undefined
    const wanted = members[0] && this.#deps.cluster.state.storedWantedFiles(members[0].app.id)
    return wanted && JSON.stringify(wanted)
  }

  /** Returns the running services whose files have changed, and which it has not restarted. */
  async #reconcileFolder(home: Home, folder: Folder, waiting?: Waiting): Promise<ChangedService[]> {
    const { cluster, dirs, log } = this.#deps
    // Most passes change nothing, and need not wait for a snapshot.
    let found = await home.gate.withoutStarts(() => this.#inspect(home, folder, waiting))
    if (found?.isUpToDate === false)
      found = await home.withoutStarts(() => this.#updateMounts(home, folder, waiting))
    if (found === undefined) return []
    const { source, running, changed, request } = found
    const left: ChangedService[] = []
    const due = new Map<Fn, string>()
    for (const { key, differs } of changed) {
      const fn = running.get(key)
      if (fn === undefined) continue
      const cause = [waiting?.restart, request].find(one => one && isDue(one, fn, differs))
      if (cause === undefined) left.push({ fnId: fn.id, differs, isRestarted: false })
      else due.set(fn, cause.id)
    }
    await restartServices(cluster, [...due.keys()])
    for (const [{ id, name }, requestId] of due) {
      this.#progressOf(home).restartIds.set(id, requestId)
      log.info({ volume: home.first.name, fn: name }, 'restarting a service for its mounted files')
    }
    if (request !== undefined)
      await home.withoutStarts(async () => {
        if (!isOpen(home)) throw new FndError('volume-busy')
        await using scratch = dirs.scratch(dirs.dirOf(home.first))
        await dirs.run('recordRestarts', source, scratch.dir, request.id)
      })
    return left
  }

  /** The caller holds the gate's lock. Undefined if there is nothing to compare now. */
  async #inspect(home: Home, folder: Folder, waiting?: Waiting): Promise<Finding | undefined> {
    const { cluster, dirs, users } = this.#deps
    if (!isOpen(home)) throw new FndError('volume-busy')
    const stored = cluster.state.storedWantedFiles(folder.appId) ?? []
    const own = stored.filter(({ volume }) => volume === folder.name)
    if (own.length === 0 || (home.hasCommands && waiting === undefined)) return undefined
    const files = await findWantedFiles(cluster, folder.appId, folder.name)
    if (files.sources.length === 0) return undefined
    const members = users.members.of(home.first.name)
    const running = new Map<string, Fn>()
    const keys: string[] = []
    for (const [key, { fn }] of folder.routes) {
      // A rollout may have begun or ended during the wait for the lock.
      const route = members.find(one => one.fn.id === fn.id)
      if (route === undefined) continue
      if (this.#runsStoredVersion(home, route)) running.set(key, fn)
      if (running.has(key) || !isInRollout(route)) keys.push(key)
    }
    const source = sourceOf(dirs.dirOf(home.first), folder.dir)
    const inspection = await dirs.run('inspectMounts', { source, keys, files })
    const request = restartRequestOf(own)
    const isPending = request?.id !== inspection.restartId
    return { ...inspection, source, keys, files, running, request: isPending ? request : undefined }
  }

  /** The caller holds the volume lock and the gate's lock. */
  async #updateMounts(home: Home, folder: Folder, waiting?: Waiting): Promise<Finding | undefined> {
    const { dirs } = this.#deps
    const { gate } = home
    // The wanted files may have changed again during the wait for the locks.
    const found = await this.#inspect(home, folder, waiting)
    if (found === undefined || found.isUpToDate) return found
    const { source, keys, files } = found
    dirs.checkRoom()
    await using scratch = dirs.scratch(dirs.dirOf(home.first))
    await using _ = await freezeWritersOf(gate, folder)
    gate.wasUsed = true
    const mounted = mountedPathsOf(gate, folder.dir)
    const request = { source, keys, files, mounted, scratch: scratch.dir }
    return { ...found, ...(await dirs.run('updateMounts', request)) }
  }

  /**
   * False if a rollout has yet to start the service, which then reads the files anyway. It is false
   * after a failed rollout too, which a restart would begin again.
   */
  #runsStoredVersion({ gate, first }: Home, route: FnRoute): boolean {
    const { cluster, users } = this.#deps
    const { name } = route.fn
    const isStored = route.rollout === undefined || hasReplacedOn(route, cluster.nodeId)
    const isAdmitted = gate.versionOf(name) === users.versionsOf(first.name).get(name)
    return isStored && isAdmitted && gate.isUsedBy(name)
  }

  #foldersOf({ first }: Home): Folder[] {
    const folders = new Map<string, Folder>()
    for (const route of this.#deps.users.members.of(first.name))
      for (const { name, dir, target } of mountsOf(route)) {
        if (name === undefined) continue
        const folder = folders.get(name) ?? { appId: route.app.id, name, dir, routes: new Map() }
        folder.routes.set(keyOf(route.fn.name, target), route)
        folders.set(name, folder)
      }
    return [...folders.values()]
  }

  #progressOf(home: Home): Progress {
    const create = (): Progress => ({ passes: new Serial(), restartIds: new Map() })
    return this.#progress.getOrInsertComputed(home, create)
  }
}

/** Files may change only once the writers are known, because those must be frozen meanwhile. */
export function isOpen(home: Home): boolean {
  return home.mayWrite && home.knowsWriters
}

function isInRollout({ rollout }: FnRoute): boolean {
  return rollout !== undefined && rollout.failure === undefined
}
