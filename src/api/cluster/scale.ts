/** The scaling advice: whether the cluster needs more machines or fewer. */

import type { ScaleReport } from '../../status/scale.ts'
import type { WireScale } from '../../wire/operations/status.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'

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
