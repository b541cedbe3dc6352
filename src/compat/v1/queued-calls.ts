/**
 * Presents finished queued calls as the call records of API v1. Fn wrote a record when a call
 * finished, and its clients poll until there is one.
 */

import { recordOf } from '../../api/queue/records.ts'
import { FndError } from '../../base/errors.ts'
import { idForm } from '../../base/ids/ids.ts'
import type { QueuedCalls } from '../../queue/calls.ts'
import type { QueueReads } from '../../store/queue/reads.ts'
import type { Reads } from '../../store/state/state.ts'
import type { CallQuery, CallRecord } from './call-history.ts'
import { routesOf } from './route-store.ts'

interface QueuedRecordDeps {
  readonly state: Reads
  readonly queue: QueueReads
  readonly calls: Pick<QueuedCalls, 'get'>
}

export async function queuedRecords(
  deps: QueuedRecordDeps,
  query: CallQuery,
): Promise<CallRecord[]> {
  const { appId, id, path, limit } = query
  const app = deps.state.app(appId)
  const routes = app ? routesOf(deps.state, app).filter(one => !path || one.path === path) : []
  const pathByFn = new Map(routes.map(route => [route.fn.id, route.path]))
  const ids: string[] = []
  if (id === undefined) {
    for (const fnId of pathByFn.keys()) ids.push(...(await newestIds(deps.queue, fnId, query)))
  } else if (idForm.test(id)) ids.push(id)
  const views = await Promise.all(
    ids
      .sort()
      .slice(-limit)
      .map(one => deps.calls.get(one).catch(ignoreMissing)),
  )
  return views.flatMap(view => {
    const path = view && pathByFn.get(view.row.fnId)
    if (view === undefined || path === undefined || view.row.endedMs === 0) return []
    const { id, status, error, started_at } = recordOf(view)
    const { keptMs: createdMs, endedMs: completedMs } = view.row
    return {
      id,
      appId,
      path,
      status,
      error,
      createdMs,
      startedMs: Date.parse(started_at),
      completedMs,
    }
  })
}

const outputBytesMax = 1024 * 1024

/** The first MiB of a queued call's response. API v1 exposes it only in the log, as Fn did. */
export async function queuedOutput(calls: QueuedCalls, id: string): Promise<string> {
  const response = await calls
    .get(id)
    .then(view => calls.response(view, 'reader'))
    .catch(ignoreMissing)
  const pieces: Uint8Array[] = []
  let bytes = 0
  for await (const piece of new Response(response?.body).body ?? []) {
    pieces.push(piece)
    bytes += piece.length
    if (bytes >= outputBytesMax) break
  }
  return Buffer.concat(pieces).toString('utf8', 0, outputBytesMax)
}

const absent = ['call-not-found', 'call-not-ended', 'call-without-response']

function ignoreMissing(error: unknown): undefined {
  if (!(error instanceof FndError) || !absent.includes(error.code)) throw error
}

const sliceLength = 1000

/** The queue has no index by id or time, so a long list is searched in slices. */
async function newestIds(queue: QueueReads, fnId: string, query: CallQuery): Promise<string[]> {
  const { before, fromMs = 0, toMs = Infinity, limit } = query
  const ids: string[] = []
  for (let after = ''; ; await Bun.sleep(0)) {
    const slice = queue.list(fnId, 'all', sliceLength, after)
    for (const { id, position } of slice) {
      after = position
      if (before && id >= before) continue
      const { keptMs = 0, endedMs = 0 } = queue.call(id) ?? {}
      if (endedMs > 0 && keptMs > fromMs && keptMs < toMs) ids.push(id)
    }
    if (ids.length >= limit || slice.length < sliceLength) return ids.sort().slice(-limit)
  }
}
