/** /tasks and /stats of IronFunctions. */
import { Elysia } from 'elysia'
import { jsonResponse } from '../../api/objects/json.ts'
import { FndError } from '../../base/errors.ts'
import { operation, readV1Body, type V1Deps } from './admin.ts'
import { structOf } from './schemas.ts'

export interface Tasks {
  /** Returns null if no task is available. */
  reserve(): Promise<object | null>
  /** False when the task is not reserved. */
  finish(id: string): Promise<boolean>
}

/** Requires authorization, unlike IronFunctions, because a task contains its route's config. */
export function tasksApi(deps: Pick<V1Deps, 'config'>, tasks: Tasks) {
  const status = 202
  const reserve = async ({ method }: Request) =>
    Response.json(method === 'HEAD' ? null : await tasks.reserve(), { status })
  const finish = async (request: Request) => {
    const task = await readV1Body(deps, request)
    const { id } = structOf(task)
    if (typeof id !== 'string') throw new FndError('invalid-field', { message: 'Missing task id' })
    if (await tasks.finish(id)) return jsonResponse(task, status)
    throw new FndError('call-not-found', { message: 'Not reserved' })
  }
  return new Elysia()
    .get('/tasks', ({ request }) => reserve(request), operation('Reserve a task', { status }))
    .delete('/tasks', ({ request }) => finish(request), operation('Finish a task', { status }))
}

export function statsApi(stats: () => Readonly<Record<'Queue' | 'Running' | 'Complete', number>>) {
  return new Elysia().get('/stats', () => jsonResponse(stats()), {
    detail: { tags: ['API v1'], summary: 'Count queued, running and finished calls', security: [] },
  })
}
