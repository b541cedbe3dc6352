/** /tasks and /stats of IronFunctions. */
import { Elysia } from 'elysia'
import { FndError } from '../../errors.ts'
import { jsonResponse } from '../objects/json.ts'
import { bodyOf, operation, type V1Parts, v1Guard } from './admin.ts'
import { structOf } from './schemas.ts'

export interface Tasks {
  /** Null when there is none to give out. */
  reserve(): Promise<object | null>
  /** False when the task is not reserved. */
  finish(id: string): Promise<boolean>
}

/** Behind the guard, unlike IronFunctions' own: a task holds its route's config. */
export function tasksApi(parts: Pick<V1Parts, 'config' | 'token'>, tasks: Tasks) {
  const status = 202
  const reserve = async ({ method }: Request) =>
    Response.json(method === 'HEAD' ? null : await tasks.reserve(), { status })
  const finish = async (request: Request) => {
    const task = await bodyOf(parts, request)
    const { id } = structOf(task)
    if (typeof id !== 'string') throw new FndError('invalid-field', { message: 'Missing task id' })
    if (await tasks.finish(id)) return jsonResponse(task, status)
    throw new FndError('call-not-found', { message: 'Not reserved' })
  }
  return new Elysia()
    .use(v1Guard(parts))
    .get('/tasks', ({ request }) => reserve(request), operation('Reserve a task', { status }))
    .delete('/tasks', ({ request }) => finish(request), operation('Finish a task', { status }))
}

export function statsApi(stats: () => Readonly<Record<'Queue' | 'Running' | 'Complete', number>>) {
  return new Elysia().get('/stats', () => jsonResponse(stats()), {
    detail: { tags: ['API v1'], summary: 'Calls that wait, run and have ended', security: [] },
  })
}
