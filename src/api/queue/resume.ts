/** Resumes the queue of a cluster that was restored with `fnd restore --paused`. */
import { Elysia } from 'elysia'
import type { Reads } from '../../store/state/state.ts'
import type { AdminDeps } from '../admin.ts'
import { jsonResponse } from '../objects/json.ts'
import { callRouteOptions } from './routes.ts'

interface ResumeApiDeps {
  readonly guard: AdminDeps['guard']
  readonly linearize: () => Promise<void>
}

export function resumeApi({ guard, linearize }: ResumeApiDeps, state: Reads) {
  return new Elysia().post(
    '/fnd/v1/queue/resume',
    async ({ request }) => {
      await linearize()
      const wasPaused = state.isQueuePaused()
      if (wasPaused) await guard.visitOf(request).propose({ type: 'queue.resume' })
      return jsonResponse({ was_paused: wasPaused })
    },
    callRouteOptions('Resume queued calls and schedules after a paused restore', 200),
  )
}
