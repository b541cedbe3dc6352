/** The route that makes this node leave its cluster. */
import { Elysia, t } from 'elysia'
import type { ClusterControl } from '../../cluster/members/control.ts'
import type { AdminDeps } from '../admin.ts'
import { jsonResponse } from '../objects/json.ts'
import { json, responses, adminSecurity as security } from '../openapi-parts.ts'

export const leavingSchema = t.Object(
  { state: t.String({ description: '`leaving`' }) },
  { description: 'Confirms that this node is leaving.' },
)

const tags = ['Cluster']

const leaveRoute = {
  detail: {
    tags,
    security,
    summary: 'Remove this node from the cluster',
    description:
      'The node transfers leadership, finishes its calls, is removed, and exits with status 0.',
    responses: responses({ 202: json('Leaving', 'The node is leaving') }, 409, 503),
  },
}

export function leaveApi(deps: AdminDeps & { readonly cluster: ClusterControl }) {
  const { cluster } = deps
  return new Elysia().post(
    '/fnd/v1/leave',
    async ({ request }) => {
      await cluster.leave(deps.guard.visitOf(request).audit())
      return jsonResponse({ state: 'leaving' }, 202)
    },
    leaveRoute,
  )
}
