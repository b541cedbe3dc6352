/** Explains on which node the next call of a function would run. */
import { Elysia, t } from 'elysia'
import { FndError } from '../../base/errors.ts'
import { idFrom } from '../../http/url.ts'
import { jsonResponse } from '../objects/json.ts'
import { idParameter } from '../objects/schemas.ts'
import { json, responses, adminSecurity as security } from '../openapi-parts.ts'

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

const nameSchema = t.Object({ id: t.Number(), name: t.String() })

export const routeSchema = t.Object(
  {
    node: t.Nullable(nameSchema),
    why: t.String({ description: 'A stable code for the decision.' }),
    reason: t.String({ description: 'The same in words.' }),
    seen_by: nameSchema,
    items: t.Array(
      t.Object({
        id: t.Number(),
        name: t.String(),
        standing: t.String({ description: 'How suitable the node is for the next call.' }),
        free: t.Number({ description: 'Free slots: calls that could start immediately.' }),
        running: t.Number(),
        wait_ms: t.Number({ description: 'How long another call would wait for a slot.' }),
        cores_busy: t.Number({ description: 'CPU utilization, from 0 to 1.' }),
        has_memory: t.Boolean({ description: 'Whether there is memory for another instance.' }),
      }),
      { description: 'Nodes in order of preference. The first with capacity is the home node.' },
    ),
  },
  { description: 'Where the receiving node would run the next call.' },
)

function routeToWire({ to, why, reason, seenBy, nodes }: RouteReport): object {
  const items = nodes.map(({ waitMs, busy, hasMemory, ...node }) => ({
    ...node,
    wait_ms: Math.round(waitMs),
    cores_busy: Math.round(busy * 100) / 100,
    has_memory: hasMemory,
  }))
  return { node: to ?? null, why, reason, seen_by: seenBy, items }
}

export function routeApi(report: (fnId: string) => RouteReport | undefined) {
  return new Elysia().get(
    '/fnd/v1/fns/:fn_id/route',
    ({ params }) => {
      const found = report(idFrom(params.fn_id))
      if (found === undefined) throw new FndError('fn-not-found')
      return jsonResponse(routeToWire(found))
    },
    {
      params: t.Object({ fn_id: idParameter('Id of the function') }),
      detail: {
        tags: ['Functions'],
        security,
        summary: 'Explain where the next call would run',
        description: "Returns the receiving node's view of each node, and its decision.",
        responses: responses({ 200: json('Route', 'The decision and its inputs') }, 404),
      },
    },
  )
}
