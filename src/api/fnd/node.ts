/** Read-only reports on this node and its functions. */
import { Elysia, t } from 'elysia'
import type { ClusterControl, Warning } from '../../cluster/members/control.ts'
import { FndError } from '../../errors.ts'
import { type AdminParts, adminOnly, publicBase } from '../admin.ts'
import { type AskedNodes, askedNodesHeaders } from '../asked-nodes.ts'
import { json, responses, adminSecurity as security } from '../detail.ts'
import { fnToWire, jsonResponse } from '../objects/json.ts'
import { idParameter } from '../objects/schemas.ts'
import { idFrom } from '../url.ts'
import { clusterSchema, clusterToWire } from './nodes.ts'

/** Reports are plain objects, made by the parts that know. */
export interface NodeReports {
  /** Settings, isolation and instances of a function, and which nodes said so. */
  readonly describeFn: (fnId: string) => Promise<AskedNodes & { readonly report: object }>
  readonly status: () => object | Promise<object>
  /** Warnings besides those about the members. */
  readonly warnings?: () => readonly Warning[]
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

/** Functions in one answer of the list: few answers for thousands, and none that takes long. */
const listedMax = 1000

/** Reports on functions. They read replicated rows, so the consistency options apply. */
export function fnReportApi(parts: AdminParts & { readonly reports: NodeReports }) {
  const { state, reports, config } = parts
  const list = new Elysia().use(adminOnly(parts.authorize)).get(
    '/fnd/v1/fns',
    ({ query, request }) => {
      const { app_id: appId, after = '' } = query
      const base = publicBase(config, request)
      const fns = state.fnsById(appId === undefined ? {} : { appId }, { after, limit: listedMax })
      const last = fns.length < listedMax ? undefined : fns.at(-1)
      return jsonResponse({ items: fns.map(fn => fnToWire(fn, base)), next: last?.id })
    },
    {
      query: t.Object(
        {
          app_id: t.Optional(t.String({ description: 'Of this app alone.' })),
          after: t.Optional(t.String({ description: '`next` of the answer before.' })),
        },
        { additionalProperties: true },
      ),
      detail: {
        tags: ['Functions'],
        security,
        summary: 'List the functions of all apps',
        description: `By id, up to ${listedMax} at a time; \`next\` is there when there are more.`,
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
      for (const [name, value] of Object.entries(askedNodesHeaders(described))) {
        response.headers.set(name, value)
      }
      return response
    },
    {
      params: t.Object({ fn_id: idParameter('Id of the function') }),
      detail: {
        tags: ['Functions'],
        security,
        summary: 'Describe a function as it runs',
        description:
          "Fn's fields, the app's name, settings, and the isolation and image of this node. " +
          'Counts of calls and instances are of all nodes, and each instance has its `node`. ' +
          '`Fnd-Missing-Nodes` names nodes that could not be asked.',
        responses: responses({ 200: report }, 404),
      },
    },
  )
}

/** Reports on this node, which need no other node. */
export function nodeApi(
  parts: AdminParts & { readonly reports: NodeReports; readonly cluster: ClusterControl },
) {
  const { reports, cluster } = parts
  return new Elysia()
    .use(adminOnly(parts.authorize))
    .get(
      '/fnd/v1/status',
      async () => {
        const report = await reports.status()
        const status = await cluster.status()
        const more = reports.warnings?.() ?? []
        const health = status.health === 'healthy' && more.length > 0 ? 'degraded' : status.health
        const warnings = [...status.warnings, ...more]
        return jsonResponse({ ...report, cluster: clusterToWire({ ...status, health, warnings }) })
      },
      {
        detail: {
          tags: ['Node'],
          security,
          summary: 'State of this node',
          description:
            'Version, replication, memory and running functions; and `cluster`, as this node ' +
            'sees it. It answers without a leader too.',
          responses: responses({ 200: json('Status', 'The node and the cluster') }),
        },
      },
    )
    .get('/fnd/v1/doctor', async () => jsonResponse(await reports.doctor()), {
      detail: {
        tags: ['Node'],
        security,
        summary: 'What this host can and cannot enforce',
        description: 'The same report as `fnd doctor`.',
        responses: responses({ 200: report }),
      },
    })
}
