/** Resumes the queue of a cluster that was restored with `fnd restore --paused`. */
import { Elysia } from 'elysia'
import type { State } from '../../store/state/state.ts'
import { adminOnly } from '../admin.ts'
import type { Authorizer } from '../auth.ts'
import { jsonResponse } from '../objects/json.ts'
import { callRouteOptions } from './routes.ts'

interface ResumeApiDeps {
  readonly authorizer: Authorizer
  readonly linearize: () => Promise<void>
}

export function resumeApi({ authorizer, linearize }: ResumeApiDeps, state: State) {
  return new Elysia().use(adminOnly(authorizer)).post(
    '/fnd/v1/queue/resume',
    async () => {
      await linearize()
      const wasPaused = state.isQueuePaused()
      if (wasPaused) await state.propose({ type: 'queue.resume' })
      return jsonResponse({ was_paused: wasPaused })
    },
    callRouteOptions('Resume queued calls and schedules after a paused restore', 200),
  )
}
