/** Resumes the queue of a cluster that was restored with `--paused`, or is held as replaced. */
import { replacementOf } from '../../model/offsite.ts'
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
      const adminRequest = guard.adminRequestOf(request)
      const wasPaused = state.isQueuePaused()
      if (wasPaused) await adminRequest.propose({ type: 'queue.resume' })
      const row = state.offsite()
      const replaced = row && replacementOf(row)
      if (row && replaced?.isHeld) {
        const report = { ...row.report, replaced: { ...replaced, isHeld: false } }
        await adminRequest.propose({ type: 'offsite.report', setMs: replaced.setMs, report })
      }
      return jsonResponse({ was_paused: wasPaused || replaced?.isHeld === true })
    },
  }
}
