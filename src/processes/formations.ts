import { workersRouteOf } from '../model/deploys/rollout.ts'
import { imageServiceOf } from '../model/images/service.ts'
import { processCountsOf } from '../model/services/process-types.ts'
import type { Store } from '../store/replica.ts'
import type { Formation } from './types.ts'

/** Keeps `formations` equal to the services that have process types, by function id. */
export function followFormations(
  store: Store,
  formations: Map<string, Formation>,
  onChange: () => void,
): void {
  /** Functions whose new code is not here yet. Their processes run on until it is. */
  const unknown = new Set<string>()
  const update = (fnId: string): void => {
    const stored = store.routes.fnById(fnId)
    const route = stored && workersRouteOf(stored)
    const hash = /^bundle:(.*)/.exec(route?.fn.image ?? '')?.[1]
    const manifest =
      hash === undefined ? route && imageServiceOf(route.fn) : store.bundles.get(hash)?.manifest
    if (hash !== undefined && manifest === undefined) return void unknown.add(fnId)
    unknown.delete(fnId)
    formations.delete(fnId)
    if (route !== undefined && manifest?.kind === 'service') {
      const counts = processCountsOf(manifest, route.fn.annotations)
      if (counts.size > 0) formations.set(fnId, { route, manifest, counts })
    }
    onChange()
  }
  store.routes.follow(({ fnId }) => update(fnId))
  store.bundles.onStored(() => [...unknown].forEach(update))
  // A formation may have come from a damaged manifest.
  store.bundles.damaged.onChange(() => [...formations.keys()].forEach(update))
}
