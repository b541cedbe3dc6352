/**
 * Leadership transfer. Writes are refused meanwhile, so if the target is slow to take over, because
 * its disk or network stalls, another voter is tried.
 */
import { FndError } from '../../errors.ts'
import type { CoreStatus, NodeId } from '../../raft/types.ts'

export interface HandOver {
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
  readonly monotonicMs: () => number
}

/** Time for each target, as a share of the election timeout: a few round trips and flushes. */
const patience = 1 / 8
const lookEveryMs = 5

/** Resolves with the new leader. Rejects with `transfer-failed` after four election timeouts. */
export async function handOver(parts: HandOver): Promise<NodeId> {
  const { raft, nodeId, others, electionTimeoutMs, monotonicMs } = parts
  const startedMs = monotonicMs()
  const asked: NodeId[] = [parts.to]
  for (;;) {
    const { lead } = raft.status()
    if (lead !== 0 && lead !== nodeId) return lead
    const waitedMs = monotonicMs() - startedMs
    if (waitedMs > 4 * electionTimeoutMs) throw new FndError('transfer-failed')
    if (waitedMs > asked.length * patience * electionTimeoutMs) asked.push(next(asked, others()))
    // Repeated, because the core aborts a transfer whose target does not catch up in time.
    raft.transfer(asked.at(-1) as NodeId)
    await Bun.sleep(lookEveryMs)
  }
}

/** The next target: one not tried yet, or else the one tried longest ago. */
function next(asked: readonly NodeId[], others: readonly NodeId[]): NodeId {
  const lastAsked = (id: NodeId) => asked.lastIndexOf(id)
  const [first] = others.toSorted((a, b) => lastAsked(a) - lastAsked(b))
  return first ?? (asked.at(-1) as NodeId)
}
