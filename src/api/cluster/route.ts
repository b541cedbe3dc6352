/** Explains on which node the next call of a function would run. */

import { FndError } from '../../base/errors.ts'
import { idFrom } from '../../http/url.ts'
import type { Balancer } from '../../lb/balancer.ts'
import { reasons, standings } from '../../lb/placement.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { WireRoute } from '../../wire/functions.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'

export function routeApi(report: (fnId: string) => WireRoute | undefined): RouteHandlers {
  return {
    'GET /fnd/v1/fns/:fn_id/route': ({ params }) => {
      const found = report(idFrom(params.fn_id))
      if (found === undefined) throw new FndError('fn-not-found')
      return jsonResponse(found)
    },
  }
}

export function routeReport(
  balancer: Balancer,
  route: FnRoute | undefined,
  nameOf: (id: number) => { readonly id: number; readonly name: string },
): WireRoute | undefined {
  if (route === undefined) return undefined
  const { decision, seen } = balancer.explain(route)
  return {
    node: decision === undefined ? null : nameOf(decision.to),
    why: decision?.why ?? 'none',
    reason: decision === undefined ? 'no node accepts calls' : reasons[decision.why],
    seen_by: nameOf(balancer.selfId),
    // In the function's order of preference. The first node with capacity is its home node.
    items: seen.map(candidate => ({
      ...nameOf(candidate.node),
      standing: standings[candidate.standing],
      free: candidate.free,
      running: candidate.running,
      wait_ms: Math.round(candidate.waitMs),
      cores_busy: Math.round(candidate.busy * 100) / 100,
      has_memory: candidate.hasMemory,
    })),
  }
}
