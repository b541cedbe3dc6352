/**
 * Remembers the services whose new instance responded to `GET /` with 5xx. That fails no start
 * unless a former version did better, so the command that made the change warns of it.
 */
import * as is from '../base/shape.ts'
import { inBody, inHead } from '../cluster/link/formats.ts'
import { joinLists, PeerMethod } from '../cluster/link/peer-method.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { FnSpec } from '../exec/driver.ts'
import type { RootError } from '../wire/versions.ts'

/** Takes the id of an app. */
const rootErrorsMethod = new PeerMethod('rollouts.root-errors', {
  request: inHead(is.text),
  response: inBody(
    is.array(
      is.object({ app: is.text, fn: is.text, fn_id: is.text, status: is.count, age_ms: is.count }),
    ),
  ),
})

export interface RootErrors {
  record(spec: FnSpec, status: number): void
  /** Lists the errors that any node has recorded. */
  list(appId: string): Promise<RootError[]>
}

export function trackRootErrors(cluster: ClusterParts): RootErrors {
  const { routes } = cluster.store
  const byFn = new Map<string, { readonly status: number; readonly atMs: number }>()
  routes.onChange(({ fnId, after }) => {
    if (after === undefined) byFn.delete(fnId)
  })
  const gather = rootErrorsMethod.share(cluster, appId =>
    routes.fnsOfApp(appId).flatMap(({ app, fn }) => {
      const error = byFn.get(fn.id)
      if (error === undefined) return []
      const ageMs = Math.floor(performance.now() - error.atMs)
      return { app: app.name, fn: fn.name, fn_id: fn.id, status: error.status, age_ms: ageMs }
    }),
  )
  return {
    record({ fnId, routeId }, status) {
      if (status >= 500) byFn.set(fnId, { status, atMs: performance.now() })
      // A canary that works says nothing about the current version.
      else if (routeId === undefined) byFn.delete(fnId)
    },
    list: appId => gather(appId).then(joinLists),
  }
}
