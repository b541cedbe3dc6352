/** Read-only reports on this node and its functions. */
import { Elysia, t } from 'elysia'
import { FndError } from '../../base/errors.ts'
import type { ClusterControl, ClusterStatus } from '../../cluster/members/control.ts'
import { idFrom } from '../../http/url.ts'
import { type AdminDeps, publicBase } from '../admin.ts'
import { fnToWire, jsonResponse } from '../objects/json.ts'
import { idParameter } from '../objects/schemas.ts'
import { json, responses, adminSecurity as security } from '../openapi-parts.ts'
import { clusterSchema, clusterToWire } from './nodes.ts'
import { type QueriedNodes, queriedNodesHeaders } from './queried-nodes.ts'

/** Provides the reports, as plain objects that are sent as JSON. */
export interface NodeReports {
  /** Returns a function's settings, isolation and instances, and the nodes that were queried. */
  readonly describeFn: (fnId: string) => Promise<QueriedNodes & { readonly report: object }>
  readonly status: () => object | Promise<object>
  /** The cluster with the problems of all nodes. `isFresh` runs their checks first. */
  readonly cluster?: (isFresh: boolean) => Promise<ClusterStatus>
  readonly doctor: () => object | Promise<object>
}

const report = {
  description: 'A report',
  content: { 'application/json': { schema: { type: 'object' as const } } },
}

export const statusSchema = t.Object(
  { cluster: clusterSchema },
  { additionalProperties: true, description: 'The node, and the cluster as it sees it.' },
)

/** Page size: thousands of functions need few requests, and no request takes long. */
const listedMax = 1000

/** Reports on functions. They read replicated rows, so the consistency options apply. */
export function fnReportApi(deps: AdminDeps & { readonly reports: NodeReports }) {
  const { state, reports, config } = deps
  const list = new Elysia().get(
    '/fnd/v1/fns',
    ({ query, request }) => {
      const { app_id: appId = deps.guard.visitOf(request).appId, after = '' } = query
      const base = publicBase(config, request)
      const fns = state.fnsById(appId === undefined ? {} : { appId }, { after, limit: listedMax })
      const last = fns.length < listedMax ? undefined : fns.at(-1)
      return jsonResponse({ items: fns.map(fn => fnToWire(fn, base)), next: last?.id })
    },
    {
      query: t.Object(
        {
          app_id: t.Optional(t.String({ description: 'Only the functions of this app.' })),
          after: t.Optional(t.String({ description: '`next` of the previous page.' })),
        },
        { additionalProperties: true },
      ),
      detail: {
        tags: ['Functions'],
        security,
        summary: 'List the functions of all apps',
        description: `Sorted by id, ${listedMax} to a page. \`next\` is absent on the last page.`,
        responses: responses({ 200: report }),
      },
    },
  )
  return list.get(
    '/fnd/v1/fns/:fn_id',
    async ({ params, request }) => {
      const fn = state.fn(idFrom(params.fn_id))
      const app = fn === undefined ? undefined : state.app(fn.appId)
      if (fn === undefined || app === undefined) throw new FndError('fn-not-found')
      const described = await reports.describeFn(fn.id)
      const fields = fnToWire(fn, publicBase(config, request))
      const response = jsonResponse({ ...fields, app_name: app.name, ...described.report })
      for (const [name, value] of Object.entries(queriedNodesHeaders(described))) {
        response.headers.set(name, value)
      }
      return response
    },
    {
      params: t.Object({ fn_id: idParameter('Id of the function') }),
      detail: {
        tags: ['Functions'],
        security,
        summary: 'Get a function with its runtime state',
        description:
          "Returns Fn's fields, the app's name, the settings, and this node's isolation and " +
          'image status. Counts of calls and instances cover all nodes, and each instance names ' +
          'its `node`. `Fnd-Missing-Nodes` lists the nodes that did not respond.',
        responses: responses({ 200: report }, 404),
      },
    },
  )
}

/** The text of a warning may name any app. */
function withCodesOnly(status: ClusterStatus): ClusterStatus {
  const [message, hint] = ['details are hidden', 'use a token that is not limited to an app']
  const byCode = new Map(status.warnings.map(({ code, expected }) => [code, expected]))
  const warnings = Array.from(byCode, ([code, expected]) => ({
    code,
    message,
    hint,
    ...(expected && { expected }),
  }))
  return { ...status, warnings }
}

/** Reports on this node, which need no quorum. */
export function nodeApi(
  deps: AdminDeps & { readonly reports: NodeReports; readonly cluster: ClusterControl },
) {
  const { reports, cluster } = deps
  return new Elysia()
    .get(
      '/fnd/v1/status',
      async ({ query, request }) => {
        const status = await (reports.cluster?.(query.check === 'true') ?? cluster.status())
        const node = await reports.status()
        const isLimited = deps.guard.visitOf(request).app !== undefined
        if (!isLimited) return jsonResponse({ ...node, cluster: clusterToWire(status) })
        return jsonResponse({
          ...node,
          redis: undefined,
          cluster: clusterToWire(withCodesOnly(status)),
        })
      },
      {
        query: t.Object(
          {
            check: t.Optional(
              t.String({ description: '`true`: every node starts a test function first.' }),
            ),
          },
          { additionalProperties: true },
        ),
        detail: {
          tags: ['Node'],
          security,
          summary: 'Get the status of this node',
          description:
            'Returns the version, replication state, memory and running functions. `cluster` is ' +
            "this node's view, with the warnings of all nodes. Works without a leader.",
          responses: responses({ 200: json('Status', 'The node and the cluster') }),
        },
      },
    )
    .get('/fnd/v1/doctor', async () => jsonResponse(await reports.doctor()), {
      detail: {
        tags: ['Node'],
        security,
        summary: 'Check what this host can run and enforce',
        description: 'The same report as `fnd doctor`.',
        responses: responses({ 200: report }),
      },
    })
}
