/** A node's part in replicating Redis keys: its sessions, and the leader if it leads. No I/O. */
import type { Member } from '../../raft/driver.ts'
import { Leader, type LeaderDeps } from './leader.ts'
import { LocalReads, type LocalReadsDeps } from './local-reads.ts'
import type { Channel } from './messages.ts'
import { Sessions, type SessionsDeps } from './sessions.ts'

export interface ReplicaDeps
  extends LeaderDeps,
    Pick<LocalReadsDeps, 'runTask' | 'hasRoom' | 'isDamaged'>,
    Pick<SessionsDeps, 'newStream' | 'whenRoom'> {
  readonly member: LeaderDeps['member'] & LocalReadsDeps['member'] & Pick<Member, 'sendCommitIndex'>
  readonly connectToPeer: (nodeId: number, back: Channel) => Channel
}

export class RedisReplica {
  readonly leader: Leader
  readonly sessions: Sessions
  readonly #unsubscribe: () => void

  constructor(deps: ReplicaDeps) {
    const { nodeId, member, db } = deps
    this.leader = new Leader(deps)
    member.readStamp = () => this.leader.nowMs
    this.#unsubscribe = db.subscribe(entry => {
      if (entry.type === 'reset') this.leader.endEpoch()
      if (entry.type !== 'pass' || !this.leader.isRunning) return
      const own = this.sessions.stream
      // Other nodes answer their clients only once they know of the commit.
      if (entry.parcels.some(([stream]) => stream !== own)) {
        member.sendCommitIndex()
      }
    })
    this.sessions = new Sessions({
      ...deps,
      reads: new LocalReads(deps),
      connect: (to, back) =>
        to === nodeId ? this.leader.accept(back) : deps.connectToPeer(to, back),
      isFollowing: () => member.lead !== 0 && !member.isDiskFull,
    })
  }

  close(): void {
    this.#unsubscribe()
    this.sessions.close()
    this.leader.close()
  }
}
