/** The routes for liveness, readiness and the version. */
import type { ReadyCheck } from '../model/warnings/health.ts'
import type { RouteHandlers } from './handlers.ts'
import { bareJsonResponse, noStore } from './objects/json.ts'

export interface HealthOptions {
  readonly version: string
  readonly commit: string
  /** Called for each request. It must be cheap, because load balancers poll often. */
  readonly readyChecks: () => readonly ReadyCheck[]
}

const retryAfterSDefault = 1

/** Unauthenticated: for load balancers, supervisors and people. */
export function healthApi(options: HealthOptions): RouteHandlers {
  const { version, commit, readyChecks } = options
  return {
    'GET /': () => bareJsonResponse({ goto: '/fnd/docs', hello: 'world!' }),
    'GET /healthz': () => bareJsonResponse({ status: 'ok' }, { headers: noStore }),
    'GET /readyz': () => {
      const checks = readyChecks()
      const failed = checks.filter(check => !check.ok)
      const shown = checks.map(({ name, ok, reason }) =>
        reason === undefined ? { name, ok } : { name, ok, reason },
      )
      if (failed.length === 0)
        return bareJsonResponse({ ready: true, checks: shown }, { headers: noStore })
      const waits = failed.map(check => check.retryAfterS ?? retryAfterSDefault)
      const headers = { ...noStore, 'retry-after': String(Math.max(...waits)) }
      const message = failed.map(check => check.reason ?? check.name).join('; ')
      return bareJsonResponse({ ready: false, message, checks: shown }, { status: 503, headers })
    },
    'GET /version': () => bareJsonResponse({ version, commit }),
  }
}
