import { mebibyte } from '../base/parse/size.ts'
import { RaftCore } from './core/core.ts'
import type { LogReader } from './core/types.ts'
import type { DriverObserver } from './observer.ts'
import type { LogStore, Scheduler, StateMachine } from './ports.ts'

export interface MemberOptions {
  readonly log: LogStore
  readonly machine: StateMachine
  readonly scheduler: Scheduler
  readonly observer: DriverObserver
  /** Uniform in [0, n). */
  readonly random: (n: number) => number
  /** Called once if the log or the state machine fails permanently. The process must exit. */
  readonly onFatal: (error: Error) => void
  /** Whether a full disk is about to get space, so that proposals need not be refused. */
  readonly expectsRoom?: () => boolean
  readonly limits?: Partial<MemberLimits>
}

export interface MemberLimits {
  readonly tickMs: number
  readonly electionTick: number
  readonly heartbeatTick: number
  /** Limits on queued and uncommitted proposals; further ones get `write-overload`. */
  readonly pendingMax: number
  readonly pendingBytesMax: number
  /** A single proposal larger than this gets `request-too-large`. */
  readonly entryBytesMax: number
  /** Limits of one append, which always takes at least one entry. */
  readonly batchMax: number
  readonly batchBytesMax: number
  /** Bytes applied in one turn, so that heartbeats and other work are not starved. */
  readonly applyBytesMax: number
  /** How long a commit notice waits to be piggybacked on an append. */
  readonly holdMs: number
  /** Applied entries are settled after this long unless many more follow, and at these limits. */
  readonly settleMs: number
  readonly settleMax: number
  readonly settleBytes: number
  /** Appends in flight to one follower. A lagging follower receives them all in one turn. */
  readonly inflightMax: number
  readonly inflightBytesMax: number
  /** Limit on unprocessed messages; further ones are dropped, which Raft tolerates. */
  readonly inboxMax: number
  /** Entries kept in memory for followers. */
  readonly cacheBytesMax: number
  /** How much log is retained behind the applied index; the smaller limit applies. */
  readonly trailingMax: number
  readonly trailingBytesMax: number
  /** How far the log may exceed that before the state machine is flushed to allow compaction. */
  readonly flushEveryMax: number
  readonly flushEveryBytes: number
  /** How many entries are verified during startup; older ones are verified in the background. */
  readonly checkedAtStart: number
  readonly checkedPieceBytes: number
  /** Retry delay for a write or an apply that found the disk full. */
  readonly retryMs: number
  /** A deposed leader fails its uncommitted proposals with `outcome-unknown` after this time. */
  readonly unknownAfterMs: number
}

export const memberLimits: MemberLimits = {
  tickMs: 20,
  electionTick: 20,
  heartbeatTick: 2,
  pendingMax: 10_000,
  pendingBytesMax: 64 * mebibyte,
  entryBytesMax: 8 * mebibyte,
  batchMax: 1000,
  batchBytesMax: mebibyte,
  applyBytesMax: 64 * 1024,
  holdMs: 2,
  settleMs: 20,
  settleMax: 1024,
  settleBytes: mebibyte,
  inflightMax: 256,
  inflightBytesMax: 4 * mebibyte,
  inboxMax: 4096,
  cacheBytesMax: 2 * mebibyte,
  trailingMax: 10_000,
  trailingBytesMax: 64 * mebibyte,
  flushEveryMax: 1000,
  flushEveryBytes: 4 * mebibyte,
  checkedAtStart: 1000,
  checkedPieceBytes: mebibyte / 4,
  retryMs: 1000,
  unknownAfterMs: 3000,
}

/** Restores a member's core from its log and state machine. */
export function newCore(
  options: MemberOptions,
  limits: MemberLimits,
  cache: LogReader,
  readStamp: () => number | undefined,
): RaftCore {
  const { log, machine, random } = options
  const applied = machine.appliedIndex
  return new RaftCore(
    {
      id: log.identity.nodeId,
      electionTick: limits.electionTick,
      heartbeatTick: limits.heartbeatTick,
      preVote: true,
      checkQuorum: true,
      stepDownOnRemoval: true,
      inflightMax: limits.inflightMax,
      inflightBytesMax: limits.inflightBytesMax,
      messageBytesMax: limits.batchBytesMax,
      committedBytesMax: limits.applyBytesMax,
      uncommittedBytesMax: limits.pendingBytesMax,
      random,
      readStamp,
    },
    cache,
    {
      // Applied entries were committed, even if the stored commit index lags behind.
      hardState: { ...log.hardState, commit: Math.max(log.hardState.commit, applied) },
      confState: machine.confState,
      applied,
    },
  )
}
