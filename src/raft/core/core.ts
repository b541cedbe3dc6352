/**
 * Raft as a pure state machine. Messages, ticks and proposals go in; entries to persist and apply
 * and messages to send come out. It has no clock, no side effects, and no randomness except
 * `config.random`. It behaves like etcd's raft, message by message (test/raft/conformance).
 * "Thesis" and section numbers in this folder refer to Ongaro's dissertation on Raft.
 */
import { assert } from '../../base/errors.ts'
import { stepCandidate } from './candidate.ts'
import { applyChange, encodeConfChange } from './confchange.ts'
import { describe } from './describe.ts'
import { handleVoteRequest, isDisruptive, startElection } from './election.ts'
import { stepFollower } from './follower.ts'
import {
  beginReads,
  type EntryDraft,
  handleConfApplied,
  handleSnapshotStatus,
  handleUnreachable,
  maybeLeaveJoint,
  proposeToLog,
  stepLeader,
  tickLeader,
} from './leader.ts'
import { type InitialRaftState, message, RaftState } from './state.ts'
import type {
  ConfChange,
  ConfState,
  CoreConfig,
  CoreStatus,
  Entry,
  EntryKind,
  HardState,
  LogReader,
  Message,
  MessageType,
  NodeId,
  ProposalRefusal,
  ProposeResult,
  ReadState,
  Ready,
  Role,
} from './types.ts'
import { isOnlyVoter } from './voters.ts'

const localTypes: ReadonlySet<MessageType> = new Set([
  'MsgHup',
  'MsgBeat',
  'MsgUnreachable',
  'MsgSnapStatus',
  'MsgCheckQuorum',
])

const responseTypes: ReadonlySet<MessageType> = new Set([
  'MsgAppResp',
  'MsgVoteResp',
  'MsgPreVoteResp',
  'MsgHeartbeatResp',
  'MsgReadIndexResp',
])

const none: readonly Message[] = []
const noResponses: [readonly Message[], readonly Message[]] = [none, none]

const leave: EntryDraft = {
  kind: 'conf-v2',
  bytes: encodeConfChange({ transition: 'auto', changes: [] }),
}

/** What `advance` needs to know about the outstanding Ready. */
interface Outstanding {
  readonly ready: Ready
  readonly toSelf: readonly Message[]
  /** The Ready's committed entries, plus those from `takeCommitted`. */
  committed: readonly Entry[]
}

export class RaftCore {
  readonly #state: RaftState
  #hard: HardState
  #soft: { readonly lead: NodeId; readonly role: Role }
  #outstanding: Outstanding | undefined
  /**
   * A snapshot received while a Ready is outstanding waits for `advance`, because that Ready's
   * configuration changes must be applied to the current configuration, not to the snapshot's.
   */
  #deferred: Message | undefined

  /** Starts as a follower without a leader, from the state in `initial` and `log`. */
  constructor(config: CoreConfig, log: LogReader, initial: InitialRaftState) {
    this.#state = new RaftState(config, log, initial)
    this.#hard = initial.hardState
    this.#soft = { lead: 0, role: 'follower' }
  }

  get role(): Role {
    return this.#state.role
  }

  get term(): number {
    return this.#state.term
  }

  /** The leader's id, or 0 if no leader is known. */
  get lead(): NodeId {
    return this.#state.lead
  }

  get commit(): number {
    return this.#state.log.commit
  }

  get lastIndex(): number {
    return this.#state.log.lastIndex
  }

  status(): CoreStatus {
    return describe(this.#state)
  }

  tick(): void {
    const state = this.#state
    state.reads.tick(state.config.electionTick)
    if (state.role === 'leader') {
      tickLeader(state)
      return
    }
    state.electionElapsed += 1
    if (state.electionElapsed < state.electionTimeout || !state.isElectable) return
    state.electionElapsed = 0
    startElection(state, false)
  }

  /** Starts an election as if the timer had fired, unless it cannot be won or may be unsafe. */
  campaign(): void {
    startElection(this.#state, false)
  }

  /**
   * Handles a message from the network. Returns the reason if it was dropped: an unknown sender, a
   * local-only type, or a refused proposal.
   */
  step(received: Message): undefined | 'not-known-peer' | 'local-message' | ProposalRefusal {
    const { type, from } = received
    const { id, progress } = this.#state
    if (localTypes.has(type)) return 'local-message'
    if (responseTypes.has(type) && !progress.has(from)) return 'not-known-peer'
    // Only these two types may name this node as their sender: they are forwarded on its behalf.
    const mayBeOwn = type === 'MsgProp' || type === 'MsgTransferLeader'
    if (from === id && !mayBeOwn) return 'not-known-peer'
    if (type === 'MsgSnap' && this.#outstanding !== undefined) {
      this.#deferred = received
      return undefined
    }
    return this.#step(received)
  }

  #step(received: Message): ProposalRefusal | undefined {
    const state = this.#state
    const { type, term } = received
    // Proposals carry no term, so that a former leader can forward them.
    const hasTerm = type !== 'MsgProp'
    if (hasTerm && term < state.term) {
      this.#respondToLowerTerm(received)
      return undefined
    }
    if (hasTerm && term > state.term && !this.#handleHigherTerm(received)) return undefined
    if (type === 'MsgVote' || type === 'MsgPreVote') {
      handleVoteRequest(state, received)
      return undefined
    }
    if (state.role === 'leader') return stepLeader(state, received)
    if (state.role === 'follower') return stepFollower(state, received)
    return stepCandidate(state, received)
  }

  /** Returns false if the message must be ignored. */
  #handleHigherTerm(received: Message): boolean {
    const state = this.#state
    const { type, from, term } = received
    const isRequest = type === 'MsgVote' || type === 'MsgPreVote'
    if (isRequest && isDisruptive(state, received)) return false
    // A pre-vote carries a future term that no node has entered. Its rejection carries a real one.
    if (type === 'MsgPreVote' || (type === 'MsgPreVoteResp' && !received.reject)) return true
    const isFromLeader = type === 'MsgApp' || type === 'MsgHeartbeat' || type === 'MsgSnap'
    state.becomeFollower(term, isFromLeader ? from : 0)
    return true
  }

  #respondToLowerTerm({ type, from }: Message): void {
    const state = this.#state
    const { preVote, checkQuorum } = state.config
    if (type === 'MsgApp' || type === 'MsgHeartbeat') {
      // The response makes the stale leader step down. Without it, a node with a higher term could
      // never rejoin, because its vote requests are ignored.
      if (preVote || checkQuorum) state.send('MsgAppResp', from, {})
    } else if (type === 'MsgPreVote') state.send('MsgPreVoteResp', from, { reject: true })
  }

  /** Appends the payloads (at least one) on a leader; otherwise forwards them to the leader. */
  propose(payloads: readonly Uint8Array[]): ProposeResult {
    assert(payloads.length > 0, 'a proposal has a payload')
    return this.#propose(payloads.map((bytes): EntryDraft => ({ kind: 'normal', bytes })))
  }

  /**
   * Proposes a configuration change. If the leader cannot accept it, it appends an empty entry
   * instead, so the caller must check what is committed at that index.
   */
  proposeConf(kind: Exclude<EntryKind, 'normal'>, change: ConfChange): ProposeResult {
    const isV1 = change.transition === 'auto' && change.changes.length === 1
    assert(kind === 'conf-v2' || isV1, 'a V1 entry holds one change')
    return this.#propose([{ kind, bytes: encodeConfChange(change) }])
  }

  #propose(drafts: readonly EntryDraft[]): ProposeResult {
    const state = this.#state
    const { id, lead, term } = state
    if (state.role === 'leader') {
      const index = state.log.lastIndex + 1
      const reason = proposeToLog(state, drafts)
      return reason === undefined ? { ok: true, index, term } : { ok: false, reason }
    }
    if (lead === 0) return { ok: false, reason: 'no-leader' }
    const entries = drafts.map(({ kind, bytes }): Entry => ({ index: 0, term: 0, kind, bytes }))
    state.messages.push(message('MsgProp', id, lead, { entries }))
    return { ok: true, index: 0, term: 0 }
  }

  /** Transfers leadership to `to`, giving up after an election timeout. A follower forwards it. */
  transferLeader(to: NodeId): void {
    const { id, term } = this.#state
    this.#step(message('MsgTransferLeader', to, id, { term }))
  }

  /**
   * Requests a read index: an index at which the state includes every write acknowledged before
   * this call. Returns the read's id, or undefined if no leader is known. A later `Ready` always
   * holds its `ReadState`, without an index if the leader changed or, on a follower, after an
   * election timeout.
   */
  readIndex(): number | undefined {
    return this.#state.lead === 0 ? undefined : this.#state.reads.add()
  }

  /** The read index of a leader that is the only voter, which has nobody to ask. */
  get soleReadIndex(): number | undefined {
    const { role, conf, id, log, term } = this.#state
    const isKnown = role === 'leader' && isOnlyVoter(conf, id) && log.term(log.commit) === term
    return isKnown ? log.commit : undefined
  }

  /** The transport could not reach `id`. */
  reportUnreachable(id: NodeId): void {
    if (this.#state.role === 'leader') handleUnreachable(this.#state, id)
  }

  /** Must be called for every `MsgSnap`. The peer is paused until then, or until it responds. */
  reportSnapshot(id: NodeId, isOk: boolean): void {
    if (this.#state.role === 'leader') handleSnapshotStatus(this.#state, id, isOk)
  }

  /**
   * Takes the messages that may be sent before anything is persisted. Callable at any time, even
   * between `ready` and `advance`, so that heartbeats and appends never wait for the disk.
   */
  takeMessages(): readonly Message[] {
    this.#sendReads()
    return this.#drainMessages()
  }

  /** Takes the reads that would be in the next Ready, so that they do not wait for the disk. */
  takeReads(): readonly ReadState[] {
    return this.#state.reads.takeDone()
  }

  #drainMessages(): readonly Message[] {
    const { messages } = this.#state
    if (messages.length === 0) return none
    this.#state.messages = []
    return messages
  }

  /** The reads of a driver's pass share one round of heartbeats, or one request to the leader. */
  #sendReads(): void {
    const state = this.#state
    if (!state.reads.hasWaiting) return
    if (state.role === 'leader') beginReads(state)
    else state.send('MsgReadIndex', state.lead, { context: state.reads.forward() })
  }

  #hardState(): HardState {
    const { term, vote, log } = this.#state
    const { commit } = log
    const before = this.#hard
    const isSame = before.term === term && before.vote === vote && before.commit === commit
    return isSame ? before : { term, vote, commit }
  }

  /** Whether `ready` would return work. False while a Ready is outstanding. */
  hasReady(): boolean {
    if (this.#outstanding !== undefined) return false
    this.#sendReads()
    const { log, lead, role, messages, requests, responses, reads } = this.#state
    return (
      messages.length + requests.length + responses.length > 0 ||
      log.hasUnpersisted ||
      log.hasCommitted ||
      reads.hasDone ||
      lead !== this.#soft.lead ||
      role !== this.#soft.role ||
      this.#hardState() !== this.#hard
    )
  }

  /**
   * Returns the pending work, if any. The driver must do the following, in this order:
   *
   * 1. Send `messages`. They may go at once, like those from `takeMessages`.
   * 2. Persist atomically: `snapshot`, which replaces the log and the state machine's content; then
   *    `entries`, the first of which replaces everything at or after its index; then `hard`. If
   *    `mustSync` is set or there is a snapshot, fsync: all of it must survive a power loss. If
   *    that fails, this node must stop and send nothing more.
   * 3. Only then send `responses`. They promise that entries are durable and that no second vote is
   *    cast, or they request votes based on a term and log that must survive a crash.
   * 4. Apply `committed` in order, exactly once, even across restarts. For a `conf*` entry call
   *    `applyConf`, and store its result together with the applied index.
   * 5. Call `advance`. By then `LogReader` must show what was persisted.
   *
   * `reads` may be served once their index is applied, which may be later than this Ready.
   *
   * One Ready is outstanding at a time. Any other method may be called between `ready` and
   * `advance`: steps, ticks and proposals work on the in-memory log, and their output is in the
   * next Ready. This node's own vote and acknowledgement count only from `advance` on, so nothing
   * counts that a crash could undo.
   */
  ready(): Ready | undefined {
    assert(this.#outstanding === undefined, 'one Ready is outstanding at a time')
    if (!this.hasReady()) return undefined
    const state = this.#state
    const before = this.#hard
    const hard = this.#hardState()
    const { lead, role, log } = state
    const isSoftSame = lead === this.#soft.lead && role === this.#soft.role
    const { entries, snapshot } = log.handOut()
    const [responses, toSelf] = this.#takeResponses()
    const ready: Ready = {
      soft: isSoftSame ? undefined : { lead, role },
      hard: hard === before ? undefined : hard,
      entries,
      snapshot,
      committed: log.committed(state.config.committedBytesMax),
      messages: this.#drainMessages(),
      responses,
      reads: state.reads.takeDone(),
      mustSync: entries.length > 0 || hard.term !== before.term || hard.vote !== before.vote,
    }
    this.#outstanding = { ready, toSelf, committed: ready.committed }
    this.#hard = hard
    if (ready.soft !== undefined) this.#soft = ready.soft
    return ready
  }

  /** Messages that wait for the disk write, split into those for peers and those for this node. */
  #takeResponses(): [others: readonly Message[], toOneself: readonly Message[]] {
    const state = this.#state
    const { id, requests, responses } = state
    if (responses.length === 0) {
      if (requests.length === 0) return noResponses
      state.requests = []
      return [requests, none]
    }
    const toSelf: Message[] = []
    for (const response of responses) (response.to === id ? toSelf : requests).push(response)
    state.requests = []
    responses.length = 0
    return [requests, toSelf]
  }

  /**
   * Entries committed since the outstanding Ready, up to `stableIndex`, the last entry that was
   * durable before it. They are applied before `advance` too, so that a committed entry need not
   * wait for the write of later ones.
   */
  takeCommitted(stableIndex: number): readonly Entry[] {
    assert(this.#outstanding !== undefined, 'a Ready is outstanding')
    const { committed } = this.#outstanding
    const { log, config } = this.#state
    const from = (committed[committed.length - 1]?.index ?? log.applied) + 1
    const entries = log.committedBetween(from, stableIndex, config.committedBytesMax)
    if (entries.length > 0) this.#outstanding.committed = committed.concat(entries)
    return entries
  }

  /** Reports that the outstanding Ready has been handled. */
  advance(): void {
    assert(this.#outstanding !== undefined, 'a Ready is outstanding')
    const outstanding = this.#outstanding
    this.#outstanding = undefined
    this.#completeReady(outstanding)
    const deferred = this.#deferred
    this.#deferred = undefined
    if (deferred !== undefined) this.#step(deferred)
  }

  #completeReady({ ready, toSelf, committed }: Outstanding): void {
    const state = this.#state
    const { log } = state
    for (const own of toSelf) this.#step(own)
    if (ready.snapshot !== undefined) {
      log.markInstalled(ready.snapshot)
      maybeLeaveJoint(state, leave)
    }
    const applied = committed[committed.length - 1]
    if (applied === undefined) return
    for (const { term, bytes } of committed) {
      // Entries of earlier terms were never counted.
      if (term === state.term) state.uncommittedBytes -= bytes.length
    }
    state.uncommittedBytes = Math.max(0, state.uncommittedBytes)
    log.appliedTo(applied.index)
    maybeLeaveJoint(state, leave)
  }

  /**
   * Applies a committed configuration change, which takes effect at once. Call between `ready` and
   * `advance`, for each `conf*` entry that was handed out as committed, in order.
   */
  applyConf(change: ConfChange): ConfState {
    const state = this.#state
    const changed = applyChange(state.tracker, change, state.log.lastIndex, state.config)
    assert(changed.ok, 'a committed change is valid for the current configuration')
    state.setTracker(changed.tracker)
    if (state.role === 'leader') handleConfApplied(state)
    return state.conf
  }

  /** Replaces the randomized timeout until the next is drawn, as etcd's scenarios require. */
  setElectionTimeout(ticks: number): void {
    this.#state.electionTimeout = ticks
  }
}
