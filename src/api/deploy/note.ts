/** Proposes a command that only the next version knows, so that tests can observe an upgrade. */
import { Elysia, t } from 'elysia'
import { FndError } from '../../base/errors.ts'
import type { AdminDeps } from '../admin.ts'
import { responses, adminSecurity as security } from '../openapi-parts.ts'

export function noteApi(deps: AdminDeps) {
  return new Elysia().post(
    '/fnd/v1/cluster/note',
    async ({ body, request }) => {
      const outcome = await deps.guard
        .visitOf(request)
        .propose({ type: 'cluster.note', text: body.text })
      if (!outcome.ok) throw new FndError(outcome.code)
      return new Response(null, { status: 204 })
    },
    {
      body: t.Object({ text: t.String() }),
      detail: {
        tags: ['Node'],
        security,
        summary: 'Propose a command of the next version',
        description: 'Changes nothing. Responds 409 until every node supports the command.',
        responses: responses({ 204: { description: 'Every node supports it' } }, 400, 409),
      },
    },
  )
}
