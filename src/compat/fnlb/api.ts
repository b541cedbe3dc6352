/** /1/lb: the management API of fnlb, served by every node and by `fnd lb`. */

import { Elysia } from 'elysia'
import type { Authorizer } from '../../api/auth.ts'
import { readJson } from '../../api/body.ts'
import { errorResponseTo } from '../../api/errors.ts'
import { jsonResponse } from '../../api/objects/json.ts'
import { adminSecurity as security } from '../../api/openapi-parts.ts'
import { isHostPort } from '../../base/address.ts'
import { FndError } from '../../base/errors.ts'
import { structOf } from '../v1/schemas.ts'
import { dashResponse } from './dash.ts'
import type { Sample } from './throughput.ts'

type Eventually<T> = T | Promise<T>

/** Nodes are named `host:port`. `add` and `remove` are idempotent, and may throw `FndError`. */
export interface BalancedNodes {
  list(): Eventually<Record<string, 'online' | 'offline'>>
  add(node: string): Eventually<void>
  remove(node: string): Eventually<void>
  samples(): Eventually<readonly Sample[]>
}

export function fnlbApi(nodes: BalancedNodes, authorizer: Authorizer) {
  const about = (summary: string) => ({
    parse: 'none' as const,
    detail: { tags: ['fnlb'], security, summary },
  })
  const change = async (request: Request, verb: 'add' | 'remove', msg: string) => {
    const { node } = structOf(await readJson(request, 4096))
    if (typeof node !== 'string' || !isHostPort(node)) {
      throw new FndError('invalid-field', { message: 'node must be host:port' })
    }
    await nodes[verb](node)
    return jsonResponse({ msg })
  }
  const stats = async () => {
    const all = (await nodes.samples()).toSorted((a, b) => (a.timestamp < b.timestamp ? -1 : 1))
    return jsonResponse({ stats: all.length === 0 ? null : all })
  }
  const path = '/1/lb/nodes'
  return new Elysia()
    .onBeforeHandle(({ request }) => rejectUnauthorized(request, authorizer))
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

/** Also accepts the token as a Basic authentication password, for which a browser can prompt. */
function rejectUnauthorized(request: Request, authorizer: Authorizer): Response | undefined {
  const [, basic = ''] = /^basic +(\S+)$/i.exec(request.headers.get('authorization') ?? '') ?? []
  const password = /^[^:]*:([!-~]+)$/.exec(Buffer.from(basic, 'base64').toString())?.[1]
  if (password !== undefined) request.headers.set('authorization', `Bearer ${password}`)
  try {
    authorizer.authorize(request)
    return undefined
  } catch (error) {
    if (!(error instanceof FndError) || error.code !== 'unauthorized') throw error
    const response = errorResponseTo(request, new FndError('unauthorized'))
    response.headers.set('www-authenticate', 'Basic realm="fnd: the token is the password"')
    return response
  }
}
