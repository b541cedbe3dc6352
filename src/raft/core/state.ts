/**
 * State shared by all roles, and the transitions between roles. The behaviour of each is in
 * follower.ts, candidate.ts and leader.ts.
 */
import { isVoter, type ProgressMap, type Tracker, trackerOf } from './confchange.ts'
import { RaftLog } from './log.ts'
import { voteResult } from './quorum.ts'
import { ReadIndexTracker } from './readindex.ts'
import type {
  ConfState,
  CoreConfig,
  HardState,
  LogReader,
  Message,
  MessageType,
  NodeId,
  Role,
} from './types.ts'

export interface InitialRaftState {
  readonly hardState: HardState
  /** As of `applied`. */
  readonly confState: ConfState
  /** Index of the last entry whose effect the state machine holds. */
  readonly applied: number
}

type Fields = Partial<Omit<Message, 'type' | 'from' | 'to'>>

const noEntries: Message['entries'] = []

/**
 * Builds a message with every field in a fixed order, so that all messages have one shape.
 * `fields.term` overrides `term`.
 */
export function message(
  type: MessageType,
  from: NodeId,
  to: NodeId,
  fields: Fields,
  term = 0,
): Message {
  return {
    type,
    from,
    to,
    term: fields.term ?? term,
    logTerm: fields.logTerm ?? 0,
    index: fields.index ?? 0,
    commit: fields.commit ?? 0,
    entries: fields.entries ?? noEntries,
    reject: fields.reject ?? false,
    rejectHint: fields.rejectHint ?? 0,
    snapshot: fields.snapshot,
    context: fields.context ?? 0,
    isTransfer: fields.isTransfer ?? false,
  }
}

export class RaftState {
  readonly id: NodeId
  readonly config: CoreConfig
  readonly log: RaftLog
  readonly reads: ReadIndexTracker
  role: Role = 'follower'
  term: number
  /** The node voted for in `term`; 0 for none. */
  vote: NodeId
  /** 0 while none is known. */
  #lead: NodeId = 0
  conf: ConfState
  /** In ascending order of id. Includes this node if it is a member. */
  progress: ProgressMap
  /** Votes received in the current election; each voter's first response counts. */
  readonly votes = new Map<NodeId, boolean>()
  /** Ticks since the election began, the leader's last message, or the last quorum check. */
  electionElapsed = 0
  heartbeatElapsed = 0
  /** In ticks; randomised again at every change of role. */
  electionTimeout = 0
  /** Leader: the target of a leadership transfer; 0 for none. */
  transferee: NodeId = 0
  /** Leader: no configuration change is accepted until this index is applied. */
  pendingConfIndex = 0
  /** Leader: bytes of entries of this term that are not applied yet. */
  uncommittedBytes = 0
  /** Messages that may be sent before anything is persisted. */
  messages: Message[] = []
  /** Vote requests: sent once the term and log that they claim are durable. */
  requests: Message[] = []
  /** Responses that promise durability, including this node's own vote and acknowledgement. */
  responses: Message[] = []

  constructor(config: CoreConfig, log: LogReader, initial: InitialRaftState) {
    this.id = config.id
    this.config = config
    const { hardState, confState, applied } = initial
    this.log = new RaftLog(log, hardState.commit, applied)
    // Two draws, since a simulation's generator may yield no more than 32 bits at once.
    this.reads = new ReadIndexTracker(config.random(2 ** 20) * 2 ** 32 + config.random(2 ** 32))
    this.term = hardState.term
    this.vote = hardState.vote
    const { conf, progress } = trackerOf(confState, this.log.lastIndex, config)
    this.conf = conf
    this.progress = progress
    this.#drawTimeout()
  }

  get lead(): NodeId {
    return this.#lead
  }

  /** Sets the leader. Reads that the previous leader has not confirmed fail. */
  follow(lead: NodeId): void {
    if (this.#lead !== lead) this.reads.failAll()
    this.#lead = lead
  }

  /** A member's match index. */
  readonly matchOf = (id: NodeId): number => this.progress.get(id)?.match ?? 0

  get tracker(): Tracker {
    return this
  }

  setTracker({ conf, progress }: Tracker): void {
    this.conf = conf
    this.progress = progress
  }

  /** Whether this node is a voter with no snapshot waiting to be installed. */
  get isElectable(): boolean {
    return isVoter(this.conf, this.id) && !this.log.hasSnapshotPending
  }

  get isQuorumActive(): boolean {
    const { voters, votersOutgoing } = this.conf
    const isActive = (id: NodeId) => this.progress.get(id)?.isRecentlyActive ?? false
    return voteResult(voters, votersOutgoing, isActive) === 'won'
  }

  /** Queues a message with the current term. Responses and vote requests wait for the disk. */
  send(type: MessageType, to: NodeId, fields: Fields): void {
    const sent = message(type, this.id, to, fields, this.term)
    if (type === 'MsgAppResp' || type === 'MsgVoteResp' || type === 'MsgPreVoteResp') {
      this.responses.push(sent)
    } else if (type === 'MsgVote' || type === 'MsgPreVote') this.requests.push(sent)
    else this.messages.push(sent)
  }

  becomeFollower(term: number, lead: NodeId): void {
    this.#reset(term)
    this.role = 'follower'
    this.follow(lead)
  }

  /** Keeps term and vote, so that a node that cannot win does not disrupt the cluster (9.6). */
  becomePreCandidate(): void {
    this.votes.clear()
    this.role = 'pre-candidate'
    this.follow(0)
  }

  becomeCandidate(): void {
    this.#reset(this.term + 1)
    this.vote = this.id
    this.role = 'candidate'
    this.follow(0)
  }

  /** Only changes the role; `becomeLeader` in leader.ts does the rest. */
  becomeLeader(): void {
    this.#reset(this.term)
    this.role = 'leader'
    this.follow(this.id)
  }

  #reset(term: number): void {
    if (this.term !== term) {
      this.term = term
      this.vote = 0
    }
    this.follow(0)
    this.electionElapsed = 0
    this.heartbeatElapsed = 0
    this.#drawTimeout()
    this.votes.clear()
    this.transferee = 0
    this.pendingConfIndex = 0
    this.uncommittedBytes = 0
    const last = this.log.lastIndex
    for (const member of this.progress.values()) {
      member.reset(member.id === this.id ? last : 0, last + 1)
    }
  }

  #drawTimeout(): void {
    const { electionTick, random } = this.config
    this.electionTimeout = electionTick + random(electionTick)
  }
}
