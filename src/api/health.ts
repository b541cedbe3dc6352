/** The routes for liveness, readiness and the version. */

import { Elysia, t } from 'elysia'
import type { ReadyCheck } from '../model/health.ts'

export interface HealthOptions {
  readonly version: string
  readonly commit: string
  /** Called for each request. It must be cheap, because load balancers poll often. */
  readonly readyChecks: () => readonly ReadyCheck[]
}

const retryAfterSDefault = 1
const noStore = { 'cache-control': 'no-store' }

const checkSchema = t.Object({
  name: t.String(),
  ok: t.Boolean(),
  reason: t.Optional(t.String()),
})

const readySchema = t.Object({
  ready: t.Boolean(),
  message: t.Optional(t.String({ description: 'Why the node is not ready.' })),
  checks: t.Array(checkSchema),
})

/** Unauthenticated: for load balancers, supervisors and people. */
export function healthApi(options: HealthOptions) {
  const { version, commit, readyChecks } = options
  return new Elysia({ name: 'api/health' })
    .get('/', () => ({ goto: '/fnd/docs', hello: 'world!' as const }), {
      response: t.Object({ goto: t.String(), hello: t.Literal('world!') }),
      detail: { tags: ['Monitoring'], summary: 'Link to the API documentation', security: [] },
    })
    .get(
      '/healthz',
      ({ set }) => {
        Object.assign(set.headers, noStore)
        return { status: 'ok' as const }
      },
      {
        response: t.Object({ status: t.Literal('ok') }),
        detail: {
          tags: ['Monitoring'],
          summary: 'Check liveness',
          description: 'Responds 200 while the process works. Restart the node if this fails.',
          security: [],
        },
      },
    )
    .get(
      '/readyz',
      ({ set }) => {
        Object.assign(set.headers, noStore)
        const checks = readyChecks()
        const failed = checks.filter(check => !check.ok)
        const shown = checks.map(({ name, ok, reason }) =>
          reason === undefined ? { name, ok } : { name, ok, reason },
        )
        if (failed.length === 0) return { ready: true, checks: shown }
        const waits = failed.map(check => check.retryAfterS ?? retryAfterSDefault)
        set.status = 503
        set.headers['retry-after'] = String(Math.max(...waits))
        const message = failed.map(check => check.reason ?? check.name).join('; ')
        return { ready: false, message, checks: shown }
      },
      {
        response: { 200: readySchema, 503: readySchema },
        detail: {
          tags: ['Monitoring'],
          summary: 'Check readiness to accept calls',
          description:
            'Responds 503 with `Retry-After` and a reason while the node starts, drains or ' +
            'cannot write. If this fails, send calls to other nodes; do not restart the node.',
          security: [],
        },
      },
    )
    .get('/version', () => ({ version, commit }), {
      response: t.Object({ version: t.String(), commit: t.String() }),
      detail: { tags: ['Monitoring'], summary: 'Get the version of fnd', security: [] },
    })
}
