/** The scaling advice: whether the cluster needs more machines or fewer. */
import { Elysia, t } from 'elysia'
import type { ScaleHint } from '../../lb/scale.ts'
import type { NodeFigures } from '../../lb/usage.ts'
import { json, responses, adminSecurity as security } from '../detail.ts'
import { jsonResponse } from '../objects/json.ts'

export interface ScaleReport extends Omit<ScaleHint, 'findings'> {
  readonly reasons: readonly { readonly code: string; readonly message: string }[]
  readonly nodes: readonly NodeFigures[]
  readonly missing: readonly { readonly id: number; readonly name: string }[]
}

export const scaleSchema = t.Object(
  {
    hint: t.String({ description: '`out`: add machines; `in`: some may go; `steady`: neither.' }),
    nodes: t.Number({ description: 'How many nodes there should be.' }),
    nodes_now: t.Number({ description: 'How many there are; those that drain do not count.' }),
    reasons: t.Array(t.Object({ code: t.String(), message: t.String() }), {
      description: 'The weightiest first.',
    }),
    items: t.Array(
      t.Object({
        id: t.Number(),
        name: t.String(),
        seconds: t.Number({ description: 'For how long it was looked at: 600 at most.' }),
        wait_ms: t.Number({ description: 'How long a call waited for a place at most.' }),
        refused: t.Number({ description: 'Calls that found no memory for an instance.' }),
        memory_mb: t.Number({ description: 'What functions may take.' }),
        memory_mb_used: t.Number({ description: 'What they took at most.' }),
        cores: t.Number(),
        cores_busy: t.Number({ description: 'Share of them in the busiest 10 s: 0 to 1.' }),
        fnd_busy: t.Number({ description: 'Share of one core that fnd took, likewise.' }),
      }),
      { description: 'The nodes that answered.' },
    ),
    missing: t.Array(t.Object({ id: t.Number(), name: t.String() }), {
      description: 'Those that could not be asked.',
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

/** The server puts it behind the admin token. */
export function scaleApi(report: () => Promise<ScaleReport>) {
  return new Elysia().get('/fnd/v1/scale', async () => jsonResponse(scaleToWire(await report())), {
    detail: {
      tags: ['Cluster'],
      security,
      summary: 'Whether another machine is needed',
      description:
        'From waiting times, memory and CPU of the last minutes on all nodes. Any node answers, ' +
        'and names those that it could not ask.',
      responses: responses({ 200: json('Scale', 'The hint, its reasons and its figures') }),
    },
  })
}
