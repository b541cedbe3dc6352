/**
 * Applies the wanted files to the mounts of services that do not start, as when a job has failed.
 * It also finds the running services whose files have changed since their start.
 */

import * as is from '../../base/shape.ts'
import { pollUntil } from '../../base/time/wait.ts'
import { inBody } from '../../cluster/link/formats.ts'
import { PeerMethod } from '../../cluster/link/peer-method.ts'
import { mountsOf, volumeNameOf } from '../../model/volumes/volume-settings.ts'
import type { FnRoute } from '../../store/state/state.ts'
import { sourceOf } from '../directories.ts'
import type { Home } from '../home.ts'
import type { NodeVolumes } from '../node-volumes.ts'
import { freezeWritersOf, keyOf, mountedPathsOf } from './mounts.ts'
import { findWantedFiles } from './wanted.ts'

export type ChangedService = is.Infer<typeof isChangedService>
const isChangedService = is.object({
  fnId: is.text,
  /** False if the files have changed back to those that the service started with. */
  differs: is.boolean,
})

const refreshMethod = new PeerMethod('volume.refresh-files', {
  request: inBody(is.object({ name: is.text, fnIds: is.array(is.text) })),
  response: inBody(is.array(isChangedService)),
  timeoutMs: 900_000,
})

const openingMsMax = 10_000

/** The mounts of one named volume. */
interface Folder {
  readonly appId: string
  readonly name: string
  readonly dir: string
  /** By the key of the mount. */
  readonly routes: Map<string, FnRoute>
}

export class FileRefresher {
  readonly #service: NodeVolumes

  constructor(service: NodeVolumes) {
    this.#service = service
    const calls = refreshMethod.serve(({ name, fnIds }) => this.#refreshHere(name, fnIds))
    service.deps.cluster.handlers.register({ calls })
  }

  /** Skips a volume whose home is away: its services are down, and their starts will compare. */
  async refresh(fnIds: readonly string[]): Promise<ChangedService[]> {
    const { view, deps } = this.#service
    const { store, nodeId, peers } = deps.cluster
    const routes = fnIds.flatMap(id => store.routes.fnById(id) ?? [])
    const all = Array.from(new Set(routes.map(volumeNameOf)), name => {
      const home = view.get(name)?.home
      if (home === nodeId) return this.#refreshHere(name, fnIds)
      if (home === undefined || !view.isConnected(home)) return []
      return refreshMethod.call(peers, home, { name, fnIds })
    })
    return (await Promise.all(all)).flat()
  }

  async #refreshHere(name: string, fnIds: readonly string[]): Promise<ChangedService[]> {
    const { deps, reconciler, users, view } = this.#service
    await deps.cluster.readBarrier.linearize()
    // A volume that is about to open, as after a crash of fnd, may have containers that still run.
    const isDecided = (): boolean =>
      reconciler.homes.get(name)?.mayWrite === true ||
      view.get(name)?.home !== deps.cluster.nodeId ||
      view.get(name)?.isParked === true
    await pollUntil(deps.cluster.clock, isDecided, { pollMs: 50, timeoutMs: openingMsMax })
    const home = reconciler.homes.get(name)
    if (!home?.mayWrite) return []
    const routes = users.members.of(name).filter(({ fn }) => fnIds.includes(fn.id))
    const changed: ChangedService[] = []
    for (const folder of foldersOf(routes)) changed.push(...(await this.#apply(home, folder)))
    return changed
  }

  async #apply(home: Home, { appId, name, dir, routes }: Folder): Promise<ChangedService[]> {
    const { cluster, dirs } = this.#service.deps
    const { gate } = home
    const source = sourceOf(dirs.dirOf(home.first), dir)
    const keys = [...routes.keys()]
    const wanted = await findWantedFiles(cluster, appId, name)
    if (wanted.id === undefined || wanted.sources.length === 0) return []
    if (await dirs.run('needsRefresh', { source, keys, files: wanted, mounted: [] }))
      await home.withoutStarts(async () => {
        // The wanted files may have changed again during the wait for the locks.
        const files = await findWantedFiles(cluster, appId, name)
        if (!home.mayWrite || files.sources.length === 0) return
        dirs.checkRoom()
        await using scratch = dirs.scratch(dirs.dirOf(home.first))
        await using _ = await freezeWritersOf(gate, { dir })
        gate.wasUsed = true
        const mounted = mountedPathsOf(gate, dir)
        await dirs.run('refreshMounts', { source, keys, files, mounted, scratch: scratch.dir })
      })
    return (await dirs.run('findChangedMounts', source)).flatMap(({ key, differs }) => {
      const fn = routes.get(key)?.fn
      return fn && gate.isUsedBy(fn.name) ? { fnId: fn.id, differs } : []
    })
  }
}

function foldersOf(routes: readonly FnRoute[]): Folder[] {
  const folders = new Map<string, Folder>()
  for (const route of routes)
    for (const { name, dir, target } of mountsOf(route)) {
      if (name === undefined) continue
      const folder = folders.get(name) ?? { appId: route.app.id, name, dir, routes: new Map() }
      folder.routes.set(keyOf(route.fn.name, target), route)
      folders.set(name, folder)
    }
  return [...folders.values()]
}
