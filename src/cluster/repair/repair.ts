/**
 * Replaces the rows of a running member with a peer's snapshot. The member keeps its term, its vote
 * and every entry that the snapshot does not cover.
 *
 * It takes no new entries meanwhile, so the snapshot is not older than its rows. One that is newer
 * goes to Raft like any snapshot of the leader. Raft then either installs it, or finds its last
 * entry in the log and applies up to there. In that case the files are replaced at that index.
 */
import { FndError } from '../../base/errors.ts'
import type { NodeId } from '../../raft/core/types.ts'
import type { Member } from '../../raft/driver.ts'
import type { CheckedMachine } from '../../store/damage/checked-machine.ts'
import type { Staging } from '../../store/snapshot/staging.ts'
import type { Peers } from '../link/types.ts'
import { snapshotMessage } from '../snapshot-transfer.ts'
import { fetchSnapshot, findIntactPeers } from './source.ts'

export interface RepairDeps {
  readonly nodeId: NodeId
  readonly member: Member
  readonly machine: CheckedMachine
  readonly staging: Staging
  readonly peers: Pick<Peers, 'call' | 'states' | 'download'>
  readonly transfer: (to: NodeId) => Promise<unknown>
  /** Rejects with `FndError` after a timeout. */
  readonly whenApplied: (index: number) => Promise<void>
  readonly closing: AbortSignal
  readonly onFatal: (error: Error) => void
}

/** Makes one attempt. Rejects with an `FndError` that says why it failed. */
export async function repairFromPeer(deps: RepairDeps): Promise<void> {
  const { nodeId, member, machine, staging, peers, whenApplied, closing } = deps
  const from = await chooseSource(deps)
  member.isPaused = true
  try {
    const index = member.role === 'leader' ? member.status().lastIndex : member.commit
    const { snapshot, leaderTerm } = await fetchSnapshot(peers, staging, { from, index, closing })
    if (closing.aborted) throw new FndError('shutting-down')
    if (snapshot.index > member.commit) {
      if (leaderTerm === 0) throw failure('the leader changed')
      member.receive([snapshotMessage(from, nodeId, leaderTerm, snapshot)])
    }
    await whenApplied(snapshot.index)
    while (machine.isInstalling) await Bun.sleep(10)
    if (machine.isDamaged) await replace(deps, snapshot.data)
  } finally {
    member.isPaused = false
  }
}

/** The leader, after this node has given up leadership. A sole voter takes a learner. */
async function chooseSource({ member, peers, transfer }: RepairDeps): Promise<NodeId> {
  const intact = await findIntactPeers(peers)
  const [first] = intact
  if (first === undefined) throw failure('no member with intact data can be reached')
  if (member.role === 'leader') {
    const { voters } = member.status().confState
    const successor = intact.find(id => voters.includes(id))
    if (successor === undefined) return first
    await transfer(successor)
  }
  if (!intact.includes(member.lead)) throw failure('there is no leader with intact data')
  return member.lead
}

async function replace({ machine, onFatal }: RepairDeps, name: string): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<Error | undefined>()
  if (!machine.replace(name, resolve)) throw failure('this node applied newer entries meanwhile')
  const error = await promise
  if (error !== undefined) onFatal(error)
}

function failure(message: string): FndError {
  return new FndError('data-damaged', { message })
}
