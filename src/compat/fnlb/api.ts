/** /1/lb: the management API of fnlb, served by every node and by `fnd lb`. */
import { readJson } from '../../api/body.ts'
import type { RouteHandlers } from '../../api/handlers.ts'
import { jsonResponse } from '../../api/objects/json.ts'
import { FndError } from '../../base/errors.ts'
import { isHostPort } from '../../base/parse/address.ts'
import { structOf } from '../v1/schemas.ts'
import { dashResponse } from './dash.ts'
import type { Sample } from './throughput.ts'

type Eventually<T> = T | Promise<T>

/** Nodes are named `host:port`. `add` and `remove` are idempotent, and may throw `FndError`. */
export interface BalancedNodes {
  list(): Eventually<Record<string, 'online' | 'offline'>>
  add(node: string, request: Request): Eventually<void>
  remove(node: string, request: Request): Eventually<void>
  samples(): Eventually<readonly Sample[]>
}

export function fnlbApi(nodes: BalancedNodes): RouteHandlers {
  const change = async (request: Request, verb: 'add' | 'remove', msg: string) => {
    const { node } = structOf(await readJson(request, 4096))
    if (typeof node !== 'string' || !isHostPort(node)) {
      throw new FndError('invalid-field', { message: 'node must be host:port' })
    }
    await nodes[verb](node, request)
    return jsonResponse({ msg })
  }
  const stats = async () => {
    const all = (await nodes.samples()).toSorted((a, b) => (a.timestamp < b.timestamp ? -1 : 1))
    return jsonResponse({ stats: all.length === 0 ? null : all })
  }
  return {
    'GET /1/lb/nodes': async () => jsonResponse({ nodes: await nodes.list() }),
    'PUT /1/lb/nodes': ({ request }) => change(request, 'add', 'node added'),
    'DELETE /1/lb/nodes': ({ request }) => change(request, 'remove', 'node deleted'),
    'GET /1/lb/stats': stats,
    'GET /1/lb/dash': dashResponse,
  }
}
