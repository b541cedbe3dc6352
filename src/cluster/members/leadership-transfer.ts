/**
 * Leadership transfer. Writes are refused meanwhile, so if the target is slow to take over, because
 * its disk or network stalls, another voter is tried.
 */

import { FndError } from '../../base/errors.ts'
import type { TimerClock } from '../../base/time/clock.ts'
import { sleep } from '../../base/time/wait.ts'
import type { CoreStatus, NodeId } from '../../raft/core/types.ts'

export interface LeadershipTransferOptions {
  readonly raft: {
    status(): CoreStatus
    transfer(to: NodeId): void
  }
  readonly nodeId: NodeId
  /** The first target. */
  readonly to: NodeId
  /** Alternative targets, best first. */
  readonly others: () => readonly NodeId[]
  readonly electionTimeoutMs: number
  readonly clock: TimerClock
}

/** Time for each target, as a share of the election timeout: a few round trips and flushes. */
const timeoutSharePerTarget = 1 / 8
const pollEveryMs = 5

/** Resolves with the new leader. Rejects with `transfer-failed` after four election timeouts. */
export async function transferLeadership(options: LeadershipTransferOptions): Promise<NodeId> {
  const { raft, nodeId, others, electionTimeoutMs, clock } = options
  const startedMs = clock.monotonicMs()
  const tried: NodeId[] = [options.to]
  for (;;) {
    const { lead } = raft.status()
    if (lead !== 0 && lead !== nodeId) return lead
    const waitedMs = clock.monotonicMs() - startedMs
    if (waitedMs > 4 * electionTimeoutMs) throw new FndError('transfer-failed')
    if (waitedMs > tried.length * timeoutSharePerTarget * electionTimeoutMs)
      tried.push(nextTarget(tried, others()))
    // Repeated, because the core aborts a transfer whose target does not catch up in time.
    raft.transfer(tried.at(-1) as NodeId)
    await sleep(clock, pollEveryMs)
  }
}

/** The next target: one not tried yet, or else the one tried longest ago. */
function nextTarget(tried: readonly NodeId[], others: readonly NodeId[]): NodeId {
  const lastTried = (id: NodeId) => tried.lastIndexOf(id)
  const [first] = others.toSorted((a, b) => lastTried(a) - lastTried(b))
  return first ?? (tried.at(-1) as NodeId)
}
