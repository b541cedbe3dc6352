/** Explains on which node the next call of a function would run. */
import { FndError } from '../../base/errors.ts'
import { idFrom } from '../../http/url.ts'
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
