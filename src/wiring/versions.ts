/** What a node does for the versions of functions: their addresses, and keeping their code. */
import type { InvokeParts } from '../api/invoke.ts'
import { makeVersionAt } from '../api/version-address.ts'
import { versionRouteId } from '../store/state/version-routes.ts'
import type { ClusterNode } from './cluster.ts'

/** Many deploys in a row lead to one look at the bundles. */
const lookAfterMs = 2000

/** The node that takes a call chooses its version, so a forwarded call is not shared out again. */
export function callWaysOf(
  { store, secrets }: ClusterNode,
  invoker: InvokeParts['invoker'],
): Pick<InvokeParts, 'routes' | 'versionAt' | 'invoker'> {
  const { routes, versions } = store
  return {
    routes,
    versionAt: makeVersionAt(secrets, (fnId, version) =>
      versions.byId(versionRouteId(fnId, version)),
    ),
    invoker: { call: (route, asker) => invoker.call(versions.choose(route), asker) },
  }
}

/** Fetches the code of kept versions too, so that it outlives the nodes it was deployed to. */
export function fetchVersions({ store, replicator }: ClusterNode): Disposable {
  let timer: Timer | undefined
  const look = () => {
    timer = undefined
    const here = new Set(store.bundles.list())
    for (const hash of store.referencedBundles()) if (!here.has(hash)) replicator.want(hash)
  }
  let lookSoon = () => {
    timer ??= setTimeout(look, lookAfterMs)
  }
  store.onTable('versions', () => lookSoon())
  lookSoon()
  return {
    [Symbol.dispose]() {
      lookSoon = () => undefined
      clearTimeout(timer)
    },
  }
}
