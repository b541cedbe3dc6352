/** Wires the process types of web services. Their code is loaded when a service first has one. */
import type { RunReleases } from '../api/deploy/releases.ts'
import * as is from '../base/shape.ts'
import { inBody, inHead } from '../cluster/link/formats.ts'
import { joinLists, PeerMethod } from '../cluster/link/peer-method.ts'
import { processCountsOf } from '../model/process-types.ts'
import { served } from '../model/rollout.ts'
import type { WireProcessType } from '../wire/functions.ts'
import type { Coordinator } from './coordinator.ts'
import type { Formation, ProcessesDeps } from './types.ts'

export interface Processes extends AsyncDisposable {
  readonly runReleases: RunReleases
  /** The function's process types with their processes on all nodes; undefined if it has none. */
  describe(fnId: string): Promise<WireProcessType[] | undefined>
}

/** Takes an app's name. A node that claims its turn responds with its own id. */
const holdersMethod = new PeerMethod('release.holders', {
  request: inHead(is.text),
  response: inBody(is.array(is.count)),
})

export function openProcesses(deps: ProcessesDeps): Processes {
  const { cluster, handlers } = deps
  const { store } = cluster
  const formations = new Map<string, Formation>()
  /** Functions whose new code is not here yet. Their processes run on until it is. */
  const unknown = new Set<string>()
  let coordinator: Promise<Coordinator> | undefined
  let isClosed = false

  const update = (fnId: string) => {
    const stored = store.routes.fnById(fnId)
    const route = stored && served(stored)
    const hash = /^bundle:(.*)/.exec(route?.fn.image ?? '')?.[1]
    const manifest = hash === undefined ? undefined : store.bundles.get(hash)?.manifest
    if (hash !== undefined && manifest === undefined) return void unknown.add(fnId)
    unknown.delete(fnId)
    formations.delete(fnId)
    if (route !== undefined && manifest?.kind === 'service') {
      const counts = processCountsOf(manifest, route.fn.annotations)
      if (counts.size > 0) formations.set(fnId, { route, manifest, counts })
    }
    if (formations.size > 0 && !isClosed) {
      coordinator ??= import('./coordinator.ts').then(
        ({ Coordinator }) => new Coordinator(deps, formations),
      )
    }
    void coordinator?.then(loaded => loaded.wake())
  }
  store.routes.follow(({ fnId }) => update(fnId))
  store.bundles.onStored(() => [...unknown].forEach(update))
  // A formation may have come from a damaged manifest.
  store.bundles.damaged.onChange(() => [...formations.keys()].forEach(update))

  const releasing = new Set<string>()
  const claims = holdersMethod.share(cluster, app => (releasing.has(app) ? [cluster.nodeId] : []))
  const holders = (app: string) => claims(app).then(joinLists)
  const releases = () => import('./release.ts')
  handlers.register({
    downloads: { 'release.run': async ({ head }) => (await releases()).serveRelease(deps, head) },
  })

  return {
    runReleases: async (...args) =>
      (await releases()).runReleases({ ...deps, releasing, holders }, ...args),
    describe: async fnId => (await coordinator)?.describe(fnId),
    async [Symbol.asyncDispose]() {
      isClosed = true
      await (await coordinator)?.close()
    },
  }
}
