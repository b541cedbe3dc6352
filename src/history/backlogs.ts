/** The queue's state for each function. It is replicated, so any node can read it. */
import { fnIdOf } from '../queue/envelope.ts'
import type { Queue } from '../store/queue/queue.ts'
import { inSlices } from './rows.ts'

export interface Backlog {
  /** Unfinished calls, including delayed and running ones, and deliveries to URLs. */
  readonly depth: number
  /** Stored calls that failed for good. */
  readonly failed: number
  /** How long the first unfinished call has been due. */
  readonly oldestMs: number
}

export const noBacklog: Backlog = { depth: 0, failed: 0, oldestMs: 0 }

export type BacklogSource = Pick<Queue, 'isReadable' | 'totals' | 'eachFunction' | 'due'>

/** By function id; only functions with unfinished or failed calls. */
export async function readBacklogs(
  queue: BacklogSource,
  nowMs: number,
  isOpen: () => boolean,
): Promise<Map<string, Backlog>> {
  const backlogs = new Map<string, Backlog>()
  const isReadable = () => isOpen() && queue.isReadable
  if (!isReadable() || queue.totals.waiting + queue.totals.failed === 0) return backlogs
  await inSlices(
    queue.eachFunction(),
    ({ fnId: lane, waiting, failed }) => {
      if (waiting + failed === 0) return
      const known = backlogs.get(fnIdOf(lane)) ?? noBacklog
      const dueMs = (waiting > 0 ? queue.due(lane, nowMs, 1)[0]?.dueMs : undefined) ?? nowMs
      backlogs.set(fnIdOf(lane), {
        depth: known.depth + waiting,
        failed: known.failed + failed,
        oldestMs: Math.max(known.oldestMs, nowMs - dueMs),
      })
    },
    isReadable,
  )
  return backlogs
}
