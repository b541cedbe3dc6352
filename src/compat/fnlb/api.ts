/** /1/lb: the management API of fnlb, served by every node and by `fnd lb`. */

import { Elysia } from 'elysia'
import { readJson } from '../../api/body.ts'
import { jsonResponse } from '../../api/objects/json.ts'
import { isHostPort } from '../../base/address.ts'
import { FndError } from '../../base/errors.ts'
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

export function fnlbApi(nodes: BalancedNodes) {
  const about = (summary: string) => ({
    parse: 'none' as const,
    detail: { tags: ['fnlb'], summary },
  })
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
  const path = '/1/lb/nodes'
  return new Elysia()
    .get(path, async () => jsonResponse({ nodes: await nodes.list() }), about('List the nodes'))
    .put(path, ({ request }) => change(request, 'add', 'node added'), about('Add a node'))
    .delete(
      path,
      ({ request }) => change(request, 'remove', 'node deleted'),
      about('Remove a node'),
    )
    .get('/1/lb/stats', stats, about('Get calls and wait times for each second of the last minute'))
    .get('/1/lb/dash', dashResponse, about('Get a dashboard page with charts of the stats'))
}
