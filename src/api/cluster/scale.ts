/** The scaling advice: whether the cluster needs more machines or fewer. */
import { Elysia, t } from 'elysia'
import type { ScaleHint } from '../../lb/autoscale/hint.ts'
import type { NodeFigures } from '../../lb/autoscale/usage.ts'
import { jsonResponse } from '../objects/json.ts'
import { json, responses, adminSecurity as security } from '../openapi-parts.ts'

export interface ScaleReport extends Omit<ScaleHint, 'findings'> {
  readonly reasons: readonly { readonly code: string; readonly message: string }[]
  readonly nodes: readonly NodeFigures[]
  readonly missing: readonly { readonly id: number; readonly name: string }[]
}

export const scaleSchema = t.Object(
  {
    hint: t.String({ description: '`out` (add nodes), `in` (remove nodes) or `steady`.' }),
    nodes: t.Number({ description: 'The recommended number of nodes.' }),
    nodes_now: t.Number({ description: 'The current number, without draining nodes.' }),
    reasons: t.Array(t.Object({ code: t.String(), message: t.String() }), {
      description: 'The most important reason comes first.',
    }),
    items: t.Array(
      t.Object({
        id: t.Number(),
        name: t.String(),
        seconds: t.Number({ description: 'Length of the sampled period, at most 600.' }),
        wait_ms: t.Number({ description: 'The longest that a call waited for a slot.' }),
        refused: t.Number({ description: 'Calls rejected for lack of memory for an instance.' }),
        memory_mb: t.Number({ description: 'Memory available to functions.' }),
        memory_mb_used: t.Number({ description: 'Peak memory used by functions.' }),
        cores: t.Number(),
        cores_busy: t.Number({ description: 'CPU utilization in the busiest 10 s, from 0 to 1.' }),
        fnd_busy: t.Number({
          description: 'The share of one core that fnd itself used, likewise.',
        }),
      }),
      { description: 'The nodes that responded.' },
    ),
    missing: t.Array(t.Object({ id: t.Number(), name: t.String() }), {
      description: 'The nodes that did not respond.',
    }),
  },
  { description: 'Whether there should be more nodes or fewer, and why.' },
)

function scaleToWire({ hint, wanted, there, reasons, nodes, missing }: ScaleReport): object {
  const items = nodes.map(node => ({
    id: node.id,
    name: node.name,
    seconds: node.seconds,
    wait_ms: node.waitMs,
    refused: node.refused,
    memory_mb: node.memoryMb,
    memory_mb_used: node.memoryMbUsed,
    cores: node.cores,
    cores_busy: node.coresBusy,
    fnd_busy: node.ownBusy,
  }))
  return { hint, nodes: wanted, nodes_now: there, reasons, items, missing }
}

export function scaleApi(report: () => Promise<ScaleReport>) {
  return new Elysia().get('/fnd/v1/scale', async () => jsonResponse(scaleToWire(await report())), {
    detail: {
      tags: ['Cluster'],
      security,
      summary: 'Get a scaling recommendation',
      description:
        'Based on the wait times, memory and CPU of all nodes in the last minutes. Any node can ' +
        'serve this request, and lists the nodes that did not respond.',
      responses: responses({ 200: json('Scale', 'The hint, its reasons and its figures') }),
    },
  })
}
