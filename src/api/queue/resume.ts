/** Resumes the queue of a cluster that was restored with `fnd restore --paused`. */
import type { Reads } from '../../store/state/state.ts'
import type { AdminDeps } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'

interface ResumeApiDeps {
  readonly guard: AdminDeps['guard']
  readonly linearize: () => Promise<void>
}

export function resumeApi({ guard, linearize }: ResumeApiDeps, state: Reads): RouteHandlers {
  return {
    'POST /fnd/v1/queue/resume': async ({ request }) => {
      await linearize()
      const wasPaused = state.isQueuePaused()
      if (wasPaused) await guard.visitOf(request).propose({ type: 'queue.resume' })
      return jsonResponse({ was_paused: wasPaused })
    },
  }
}
