/** /tasks and /stats of IronFunctions. */
import type { RouteHandlers } from '../../api/handlers.ts'
import { bareJsonResponse, jsonResponse } from '../../api/objects/json.ts'
import { FndError } from '../../base/errors.ts'
import type { V1Task } from '../../wire/compat.ts'
import { readV1Body, type V1Deps } from './admin.ts'
import { structOf } from './schemas.ts'

export interface Tasks {
  /** Returns null if no task is available. */
  reserve(): Promise<V1Task | null>
  /** False when the task is not reserved. */
  finish(id: string): Promise<boolean>
}

/** Requires authorization, unlike IronFunctions, because a task contains its route's config. */
export function tasksApi(deps: Pick<V1Deps, 'config'>, tasks: Tasks): RouteHandlers {
  const status = 202
  const reserve = async ({ method }: Request) =>
    bareJsonResponse(method === 'HEAD' ? null : await tasks.reserve(), { status })
  const finish = async (request: Request) => {
    const task = await readV1Body(deps, request)
    const { id } = structOf(task)
    if (typeof id !== 'string') throw new FndError('invalid-field', { message: 'Missing task id' })
    if (await tasks.finish(id)) return jsonResponse(task, status)
    throw new FndError('call-not-found', { message: 'Not reserved' })
  }
  return {
    'GET /tasks': ({ request }) => reserve(request),
    'DELETE /tasks': ({ request }) => finish(request),
  }
}

export function statsApi(
  stats: () => Readonly<Record<'Queue' | 'Running' | 'Complete', number>>,
): RouteHandlers {
  return {
    'GET /stats': () => jsonResponse(stats()),
  }
}
