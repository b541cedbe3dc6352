/** Warns of the schedules whose last run has failed. Every node derives this from the queue. */
import { shellWord } from '../../base/shell-word.ts'
import { publicAttemptError } from '../../exec/calls/public-error.ts'
import { nextStart } from '../../model/schedules/cron.ts'
import { type Schedule, schedulesOf } from '../../model/schedules/schedule.ts'
import { isStopped } from '../../model/services/stopped.ts'
import type { Warning } from '../../model/warnings/health.ts'
import type { QueueReads } from '../../store/queue/reads.ts'
import type { CallRow } from '../../store/queue/rows.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { ScheduledStarts } from './scheduled-starts.ts'

export interface FailuresDeps {
  readonly queue: Pick<QueueReads, 'call' | 'function'>
  readonly starts: Pick<ScheduledStarts, 'latest' | 'unfinished'>
  readonly routes: { all(): Iterable<FnRoute> }
}

/** A start that is due may not be in the queue yet. */
const enqueueMsMax = 60_000
const recentMax = 20

export async function scheduleWarnings(deps: FailuresDeps, nowMs: number): Promise<Warning[]> {
  const warnings: Warning[] = []
  for (const { app, fn } of [...deps.routes.all()]) {
    const schedules = schedulesOf(fn.annotations).filter(({ paused }) => !paused)
    if (schedules.length === 0 || isStopped(fn) || deps.queue.function(fn.id).failed === 0) continue
    for (const schedule of schedules) {
      const [id = ''] = await deps.starts.latest(fn.id, schedule.name, 1, 'failed')
      const failed = deps.queue.call(id)
      if (failed === undefined || (await hasRecovered(deps, schedule, failed, nowMs))) continue
      warnings.push(warningOf(`${app.name}/${fn.name}`, schedule, id, failed))
    }
  }
  return warnings
}

async function hasRecovered(
  { queue, starts }: FailuresDeps,
  schedule: Schedule,
  { fnId, endedMs }: CallRow,
  nowMs: number,
): Promise<boolean> {
  const recent = (await starts.latest(fnId, schedule.name, recentMax)).map(id => queue.call(id))
  if (recent.some(row => row?.state === 'done' && row.endedMs > endedMs)) return true
  // Results are kept for less time than failures, so a later success may have left no record.
  if (nowMs < nextStart(schedule, endedMs) + enqueueMsMax) return false
  return (await starts.unfinished(fnId, schedule.name)).length === 0
}

/**
 * The warning is marked as expected, because one app's trouble must not fail a script that checks
 * the cluster.
 */
function warningOf(path: string, { name }: Schedule, id: string, row: CallRow): Warning {
  const error = publicAttemptError(row.attempts.at(-1)?.error ?? '')
  return {
    code: 'schedule-failing',
    subject: `schedule ${name} of ${path}`,
    message: `the last run of schedule ${name} of ${path} has failed: ${error}`,
    // A redrive would repeat the old command or request, even if the schedule has been corrected.
    hint: `read its output with: fnd logs ${id}; to run it again: fnd schedules run ${shellWord(path)} ${name}`,
    expected: true,
  }
}
