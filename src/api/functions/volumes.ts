/** The routes of `fnd volumes`. */

import { streamOf } from '../../base/streams.ts'
import { bodyChunks } from '../../http/read-body.ts'
import { holdConnection } from '../../http/server/request.ts'
import { wireSnapshotOf } from '../../volumes/texts.ts'
import type { Volumes } from '../../volumes/volumes.ts'
import type { AdminDeps } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'

interface Named {
  readonly request: Request
  readonly params: { readonly app: unknown; readonly fn: unknown }
}

export function volumesApi(
  volumes: Pick<Volumes, 'list' | 'operations'>,
  guard: AdminDeps['guard'],
): RouteHandlers {
  /** With a summary, the request is audited. The work itself takes several entries, or none. */
  const begin = async ({ request, params }: Named, summary?: string) => {
    const [app, object] = [String(params.app), String(params.fn)]
    if (summary !== undefined) await guard.visitOf(request).record({ app, object, summary })
    holdConnection(request)
    return { name: `${app}/${object}`, operations: await volumes.operations() }
  }
  const noContent = () => new Response(null, { status: 204 })
  return {
    'GET /fnd/v1/volumes': async ({ request }) => {
      const visit = guard.visitOf(request)
      const items = (await volumes.list()).filter(one =>
        visit.sees(one.function.split('/')[0] ?? ''),
      )
      return jsonResponse({ items })
    },
    'DELETE /fnd/v1/volumes/:app/:fn': async ({ request, params, query }) => {
      const { name, operations } = await begin({ request, params }, query.path ?? '')
      await operations.remove(name, query.path)
      return noContent()
    },
    'GET /fnd/v1/volumes/:app/:fn/snapshots': async ({ request, params }) => {
      const { name, operations } = await begin({ request, params })
      return jsonResponse({ items: (await operations.snapshots(name)).map(wireSnapshotOf) })
    },
    'POST /fnd/v1/volumes/:app/:fn/snapshots': async ({ request, params }) => {
      const { name, operations } = await begin({ request, params }, '')
      return jsonResponse(wireSnapshotOf(await operations.snapshot(name, 'manual')))
    },
    'POST /fnd/v1/volumes/:app/:fn/restore': async ({ request, params, body }) => {
      const { name, operations } = await begin({ request, params }, `snapshot ${body.snapshot}`)
      await operations.restore(name, body.snapshot)
      return noContent()
    },
    'POST /fnd/v1/volumes/:app/:fn/move': async ({
      request,
      params,
      body: { node, force = false },
    }) => {
      const { name, operations } = await begin(
        { request, params },
        `to node ${node}${force ? ', forced' : ''}`,
      )
      return jsonResponse({ from_snapshot: !(await operations.move(name, node, force)) })
    },
    'GET /fnd/v1/volumes/:app/:fn/files': async ({
      request,
      params,
      query: { path = '', snapshot },
    }) => {
      const { name, operations } = await begin({ request, params }, path)
      const tar = await operations.copyOut(name, path, snapshot ? Number(snapshot) : undefined)
      return new Response(streamOf(tar), { headers: { 'content-type': 'application/x-tar' } })
    },
    'PUT /fnd/v1/volumes/:app/:fn/files': async ({ request, params, query: { path = '' } }) => {
      const { name, operations } = await begin({ request, params }, path)
      await operations.copyIn(name, path, bodyChunks(request))
      return noContent()
    },
  }
}
