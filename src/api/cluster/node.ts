/** Read-only reports on this node and its functions. */
import { FndError } from '../../base/errors.ts'
import type { ClusterControl, ClusterStatus } from '../../cluster/members/control.ts'
import { idFrom } from '../../http/url.ts'
import { type FnRuntime, listedMax } from '../../wire/functions.ts'
import type { WireDoctor, WireStatus } from '../../wire/operations/status.ts'
import { type AdminDeps, publicBase } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { fnToWire, jsonResponse, withHeaders } from '../objects/json.ts'
import { clusterToWire } from './nodes.ts'
import { type QueriedNodes, queriedNodesHeaders } from './queried-nodes.ts'

export type FullStatus = ClusterStatus & Pick<WireStatus, 'services'>

/** Provides the reports, as plain objects that are sent as JSON. */
export interface NodeReports {
  /** Returns a function's settings, isolation and instances, and the nodes that were queried. */
  readonly describeFn: (
    fnId: string,
  ) => Promise<QueriedNodes & { readonly report: FnRuntime | undefined }>
  readonly status: () => Omit<WireStatus, 'cluster'>
  /** The cluster with the problems of all nodes. `isFresh` runs their checks first. */
  readonly cluster?: (isFresh: boolean) => Promise<FullStatus>
  readonly doctor: () => Promise<WireDoctor>
}

/** Reports on functions. They read replicated rows, so the consistency options apply. */
export function fnReportApi(deps: AdminDeps & { readonly reports: NodeReports }): RouteHandlers {
  const { state, reports, config } = deps
  return {
    'GET /fnd/v1/fns': ({ query, request }) => {
      const { app_id: appId = deps.guard.adminRequestOf(request).appId, after = '' } = query
      const base = publicBase(config, request)
      const fns = state.fnsById(appId === undefined ? {} : { appId }, { after, limit: listedMax })
      const last = fns.length < listedMax ? undefined : fns.at(-1)
      return jsonResponse({ items: fns.map(fn => fnToWire(fn, base)), next: last?.id })
    },
    'GET /fnd/v1/fns/:fn_id': async ({ params, request }) => {
      const fn = state.fn(idFrom(params.fn_id))
      const app = fn === undefined ? undefined : state.app(fn.appId)
      if (fn === undefined || app === undefined) throw new FndError('fn-not-found')
      const described = await reports.describeFn(fn.id)
      const fields = fnToWire(fn, publicBase(config, request))
      return withHeaders(
        jsonResponse({ ...fields, app_name: app.name, ...described.report }),
        queriedNodesHeaders(described),
      )
    },
  }
}

/** These are about the one service or function that their subject names. */
const codesOfOneFn = ['service-errors', 'rollout-failed']

/** The text of any other warning may name any app. */
function limitedTo(status: ClusterStatus, fnPrefix: string): ClusterStatus {
  const own = status.warnings.filter(
    ({ code, subject }) => codesOfOneFn.includes(code) && subject?.startsWith(fnPrefix),
  )
  const others = status.warnings.filter(one => !own.includes(one))
  const [message, hint] = ['details are hidden', 'use a token that is not limited to an app']
  const byCode = new Map(others.map(({ code, expected }) => [code, expected]))
  const warnings = Array.from(byCode, ([code, expected]) => ({
    code,
    message,
    hint,
    ...(expected && { expected }),
  }))
  return { ...status, warnings: [...own, ...warnings] }
}

/** Reports on this node, which need no quorum. */
export function nodeApi(
  deps: AdminDeps & { readonly reports: NodeReports; readonly cluster: ClusterControl },
): RouteHandlers {
  const { reports, cluster } = deps
  return {
    'GET /fnd/v1/status': async ({ query, request }) => {
      const status: FullStatus = await (reports.cluster?.(query.check === 'true') ??
        cluster.status())
      const node = { ...reports.status(), services: status.services }
      const { appId, app } = deps.guard.adminRequestOf(request)
      if (appId === undefined) return jsonResponse({ ...node, cluster: clusterToWire(status) })
      return jsonResponse({
        ...node,
        redis: undefined,
        services: status.services?.filter(one => one.app_id === appId),
        cluster: clusterToWire(limitedTo(status, `${app}/`)),
      })
    },
    'GET /fnd/v1/doctor': async () => jsonResponse(await reports.doctor()),
  }
}
