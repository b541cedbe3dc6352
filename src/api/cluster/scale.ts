/** The scaling advice: whether the cluster needs more machines or fewer. */
import type { ScaleHint } from '../../lb/autoscale/hint.ts'
import type { NodeFigures } from '../../lb/autoscale/usage.ts'
import type { WireScale } from '../../wire/status.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'

export interface ScaleReport extends Omit<ScaleHint, 'findings'> {
  readonly reasons: readonly { readonly code: string; readonly message: string }[]
  readonly nodes: readonly NodeFigures[]
  readonly missing: readonly { readonly id: number; readonly name: string }[]
}

function scaleToWire({ hint, wanted, there, reasons, nodes, missing }: ScaleReport): WireScale {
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

export function scaleApi(report: () => Promise<ScaleReport>): RouteHandlers {
  return {
    'GET /fnd/v1/scale': async () => jsonResponse(scaleToWire(await report())),
  }
}
