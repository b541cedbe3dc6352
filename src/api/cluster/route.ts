/** Explains on which node the next call of a function would run. */

import { FndError } from '../../base/errors.ts'
import { idFrom } from '../../http/url.ts'
import type { Balancer } from '../../lb/balancer.ts'
import { reasons, standings } from '../../lb/placement.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { WireRoute } from '../../wire/functions.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'

export interface RouteReport {
  /** Undefined if no node can accept the call. */
  readonly to: NodeName | undefined
  readonly why: string
  readonly reason: string
  readonly seenBy: NodeName
  /** In the function's order of preference. The first node with capacity is its home node. */
  readonly nodes: readonly SeenNode[]
}

interface NodeName {
  readonly id: number
  readonly name: string
}

export interface SeenNode extends NodeName {
  readonly standing: string
  readonly free: number
  readonly running: number
  readonly waitMs: number
  readonly busy: number
  readonly hasMemory: boolean
}

function routeToWire({ to, why, reason, seenBy, nodes }: RouteReport): WireRoute {
  const items = nodes.map(({ waitMs, busy, hasMemory, ...node }) => ({
    ...node,
    wait_ms: Math.round(waitMs),
    cores_busy: Math.round(busy * 100) / 100,
    has_memory: hasMemory,
  }))
  return { node: to ?? null, why, reason, seen_by: seenBy, items }
}

export function routeApi(report: (fnId: string) => RouteReport | undefined): RouteHandlers {
  return {
    'GET /fnd/v1/fns/:fn_id/route': ({ params }) => {
      const found = report(idFrom(params.fn_id))
      if (found === undefined) throw new FndError('fn-not-found')
      return jsonResponse(routeToWire(found))
    },
  }
}

export function routeReport(
  balancer: Balancer,
  route: FnRoute | undefined,
  nameOf: (id: number) => { readonly id: number; readonly name: string },
): RouteReport | undefined {
  if (route === undefined) return undefined
  const { decision, seen } = balancer.explain(route)
  return {
    to: decision === undefined ? undefined : nameOf(decision.to),
    why: decision?.why ?? 'none',
    reason: decision === undefined ? 'no node accepts calls' : reasons[decision.why],
    seenBy: nameOf(balancer.selfId),
    nodes: seen.map(candidate => ({
      ...nameOf(candidate.node),
      standing: standings[candidate.standing],
      free: candidate.free,
      running: candidate.running,
      waitMs: candidate.waitMs,
      busy: candidate.busy,
      hasMemory: candidate.hasMemory,
    })),
  }
}
