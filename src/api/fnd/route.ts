/** Explains on which node the next call of a function would run. */
import { Elysia, t } from 'elysia'
import { FndError } from '../../errors.ts'
import { json, responses, adminSecurity as security } from '../detail.ts'
import { jsonResponse } from '../objects/json.ts'
import { idParameter } from '../objects/schemas.ts'
import { idFrom } from '../url.ts'

export interface RouteReport {
  /** Undefined when no node can take it. */
  readonly to: NodeName | undefined
  readonly why: string
  readonly reason: string
  readonly seenBy: NodeName
  /** In the function's order: the first one with room is its home. */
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
    why: t.String({ description: 'A word that programs can rely on.' }),
    reason: t.String({ description: 'The same for people.' }),
    seen_by: nameSchema,
    items: t.Array(
      t.Object({
        id: t.Number(),
        name: t.String(),
        standing: t.String({ description: 'What the node is worth to the next call.' }),
        free: t.Number({ description: 'Calls that would run at once.' }),
        running: t.Number(),
        wait_ms: t.Number({ description: 'How long one more call would wait for a place.' }),
        cores_busy: t.Number({ description: 'Share of the cores: 0 to 1.' }),
        has_memory: t.Boolean({ description: 'For one more instance.' }),
      }),
      { description: "The function's order of nodes: the first one with room is its home." },
    ),
  },
  { description: 'Where the next call that comes to the asked node would run.' },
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

/** The server puts it behind the admin token. */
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
        summary: 'Where the next call would run, and why',
        description: 'As the asked node sees it: what it knows of each node, and what follows.',
        responses: responses({ 200: json('Route', 'The decision and what it rests on') }, 404),
      },
    },
  )
}
