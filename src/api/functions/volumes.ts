/** The routes of `fnd volumes`. */

import { FndError, invalidParameter } from '../../base/errors.ts'
import { streamOf } from '../../base/streams/adapters.ts'
import { bodyChunks } from '../../http/read-body.ts'
import { holdConnection } from '../../http/server/request.ts'
import { type DirsByName, isDirsByName } from '../../model/named-volumes/layout.ts'
import { noticesOfCopy } from '../../volumes/copying/outcome.ts'
import type { LazyVolumes } from '../../volumes/lazy-volumes.ts'
import { wireSnapshotOf } from '../../volumes/messages/texts.ts'
import type { OperatorCommands } from '../../volumes/operator/operator-commands.ts'
import type { AdminDeps } from '../admin.ts'
import { type PlannedMoveDeps, waitBeforeMove } from '../cluster/planned-moves.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'

interface Named {
  readonly request: Request
  readonly params: { readonly app: unknown; readonly fn: unknown }
}

type Volumes = Pick<LazyVolumes, 'list' | 'operations'>
type Deps = PlannedMoveDeps & Pick<AdminDeps, 'state'>

const noContent = () => new Response(null, { status: 204 })

export function volumesApi(volumes: Volumes, deps: Deps): RouteHandlers {
  const { audited, interrupting, restarting } = wrappersOf(volumes, deps)
  return {
    'GET /fnd/v1/volumes': async ({ request }) => {
      const adminRequest = deps.guard.adminRequestOf(request)
      const items = (await volumes.list()).filter(one =>
        adminRequest.sees(one.function.split('/')[0] ?? ''),
      )
      return jsonResponse({ items })
    },
    'PUT /fnd/v1/volumes/:app/:fn': ({ request, params, query }) =>
      interrupting({ request, params }, '', async (operations, name) => {
        const names = namesFrom(query.names)
        await operations.replace(name, bodyChunks(request))
        await operations.replaceNames(name, names)
        return noContent()
      }),
    'DELETE /fnd/v1/volumes/:app/:fn': ({ request, params, query }) =>
      (query.path === undefined ? audited : restarting)(
        { request, params },
        query.path ?? '',
        async (operations, name) => {
          const path = query.path && (await operations.pathOf(name, String(params.fn), query.path))
          await operations.remove(name, path)
          return noContent()
        },
      ),
    'GET /fnd/v1/volumes/:app/:fn/snapshots': async ({ params }) => {
      const operations = await volumes.operations()
      const snapshots = await operations.snapshots(
        await operations.nameOf(`${params.app}/${params.fn}`),
      )
      return jsonResponse({ items: snapshots.map(wireSnapshotOf) })
    },
    'POST /fnd/v1/volumes/:app/:fn/snapshots': ({ request, params }) =>
      audited({ request, params }, '', async (operations, name) => {
        return jsonResponse(wireSnapshotOf(await operations.snapshot(name, 'manual')))
      }),
    'DELETE /fnd/v1/volumes/:app/:fn/snapshots/:number': ({ request, params }) => {
      const text = String(params.number)
      if (!/^[1-9]\d{0,14}$/.test(text))
        throw invalidParameter('number', 'must be a positive integer')
      return audited({ request, params }, `snapshot ${text}`, async (operations, name) => {
        await operations.deleteSnapshot(name, Number(text))
        return noContent()
      })
    },
    'POST /fnd/v1/volumes/:app/:fn/restore': ({ request, params, body }) =>
      interrupting({ request, params }, `snapshot ${body.snapshot}`, async (operations, name) => {
        await operations.restore(name, body.snapshot)
        return noContent()
      }),
    'POST /fnd/v1/volumes/:app/:fn/acknowledge': ({ request, params }) =>
      audited({ request, params }, '', async (operations, name) => {
        await operations.acknowledge(name)
        return noContent()
      }),
    'POST /fnd/v1/volumes/:app/:fn/move': async ({ request, params, body }) => {
      const { node, force = false } = body
      const moved = await (await volumes.operations()).nameOf(`${params.app}/${params.fn}`)
      const { home = node } = deps.state.volumes().find(({ name }) => name === moved) ?? {}
      // A move that is going to be refused need not wait for that.
      const isActive = deps.state.nodes().some(one => one.id === node && one.state === 'active')
      if (home !== node && isActive)
        await waitBeforeMove(deps, request, { node: home, app: String(params.app) }, force)
      return interrupting(
        { request, params },
        `to node ${node}${force ? ', forced' : ''}`,
        async (operations, name) => {
          return jsonResponse({ from_snapshot: !(await operations.move(name, node, force)) })
        },
      )
    },
    ...copyRoutes(volumes, deps),
  }
}

function copyRoutes(volumes: Volumes, deps: Deps): RouteHandlers {
  const { audited, interrupting, restarting } = wrappersOf(volumes, deps)
  return {
    'POST /fnd/v1/volumes/:app/:fn/replace': ({ request, params }) =>
      interrupting({ request, params }, '', async (operations, name) => {
        const node = await operations.replaceMember(name)
        const { name: nodeName = '' } = deps.state.nodes().find(({ id }) => id === node) ?? {}
        return jsonResponse({ node, node_name: nodeName })
      }),
    'POST /fnd/v1/volumes/:app/:fn/merge': ({ request, params, body }) =>
      audited({ request, params }, `into ${body.into}`, async (operations, name) => {
        const into = await operations.nameOf(`${params.app}/${body.into}`)
        await operations.merging.merge(name, into, async id => {
          const update = { type: 'fn.update', id, atMs: Date.now(), patch: {} } as const
          const outcome = await deps.guard.adminRequestOf(request).propose(update)
          if (!outcome.ok) throw new FndError(outcome.code)
        })
        return noContent()
      }),
    'GET /fnd/v1/volumes/:app/:fn/files': ({ request, params, query: { path = '', ...query } }) =>
      audited({ request, params }, path, async (operations, name) => {
        const tar = await operations.copyOut(
          name,
          await operations.pathOf(name, String(params.fn), path),
          {
            snapshot: query.snapshot ? Number(query.snapshot) : undefined,
            withLogs: query.logs === 'true',
          },
        )
        return new Response(streamOf(tar), { headers: { 'content-type': 'application/x-tar' } })
      }),
    'PUT /fnd/v1/volumes/:app/:fn/files': ({ request, params, query: { path = '', owners } }) =>
      restarting({ request, params }, path, async (operations, name) => {
        const stored = await operations.pathOf(name, String(params.fn), path)
        const outcome = await operations.copyIn(
          name,
          stored,
          bodyChunks(request),
          owners === 'true',
        )
        for (const notice of noticesOfCopy(name, path, outcome))
          deps.guard.adminRequestOf(request).addNotice(notice)
        return noContent()
      }),
  }
}

function wrappersOf(volumes: Volumes, { guard }: Deps) {
  /** The record comes first, because the work itself takes several entries, or none. */
  const audited = async <T>(
    { request, params }: Named,
    summary: string,
    work: (operations: OperatorCommands, name: string) => Promise<T>,
  ): Promise<T> => {
    const [app, object] = [String(params.app), String(params.fn)]
    return await guard.adminRequestOf(request).runRecorded({ app, object, summary }, async () => {
      holdConnection(request)
      const operations = await volumes.operations()
      return await work(operations, await operations.nameOf(`${app}/${object}`))
    })
  }
  /** For work during which everything that mounts the volume stops. */
  const reviewed =
    (isRestart: boolean): typeof audited =>
    async (named, summary, work) => {
      const operations = await volumes.operations()
      const name = await operations.nameOf(`${named.params.app}/${named.params.fn}`)
      await guard
        .adminRequestOf(named.request)
        .reviewEnding({ fnIds: operations.fnIdsOf(name), isRestart })
      return audited(named, summary, work)
    }
  // Unlike a restore or a move, a change of files leaves the volume in the same directory.
  return { audited, interrupting: reviewed(false), restarting: reviewed(true) }
}

function namesFrom(text = '{}'): DirsByName {
  try {
    const names: unknown = JSON.parse(text)
    if (isDirsByName(names)) return names
  } catch (cause) {
    if (!(cause instanceof SyntaxError)) throw cause
  }
  throw invalidParameter('names', 'must be a JSON object with the path of each named volume')
}
