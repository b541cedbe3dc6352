/** What the event loop gives the executor, and what it gets back. */
import type { Bytes } from '../../store/redis/codec.ts'
import type { Parcel } from '../../store/redis/entry.ts'
import type { WorkLimits } from '../data/work.ts'
import type { ExecutionLimits } from '../types.ts'
import type { LongInput, LongResult } from './long/run.ts'
import type { Counts } from './messages.ts'
import type { Apps } from './rows/spaces.ts'

export interface EpochStart {
  readonly epoch: number
  /** The time of the last entry. */
  readonly nowMs: number
  /** The committed changes that are not on disk yet. */
  readonly effects: Bytes
  readonly limits: ExecutionLimits
  /** A pass ends once its effects and replies reach this size. */
  readonly passBytes: number
  /** A request that needs more is a long request. */
  readonly trialWork: WorkLimits
}

/** One message of a node's stream. */
export interface StreamMessage {
  readonly stream: number
  readonly operations: Bytes
}

/** What the passes of inline-passes.ts have done since the executor last heard of them. */
export interface InlineChanges {
  /** The last of their entries, and its time. */
  sequence: number
  nowMs: number
  effects: Bytes
  readonly apps: Map<string, InlineApp>
  readonly counts: Counts[]
  /** The stream, session and id of each batch. */
  batches: Bytes
}

interface InlineApp {
  /** The size of its space. */
  readonly bytes: number
  /** `writes` and `expired` are added to the app's counters. */
  readonly writes: number
  readonly expired: number
  /** A field for each qualified key. */
  readonly changedKeys: Bytes
}

export interface PassInput {
  /** Pairs of a stream and a field with its operations. */
  readonly messages: Bytes
  /** More messages follow at once. No command runs, since another app's may be among them. */
  readonly isPartial: boolean
  /** Given in the first pass, and after a change. */
  readonly apps: Apps | undefined
  /** The last entry of this epoch that is on disk; -1 if not even its start is. */
  readonly durableSequence: number
  /** The disk's free space beyond its reserve. Below 0 it counts as full. */
  readonly spareBytes: number
  /** Changes arrive faster than the file takes them. */
  readonly isWriteBehind: boolean
  /** See `ExecutionLimits`. */
  readonly isUpgradePending?: boolean | undefined
  readonly longResults: readonly LongResult[] | undefined
}

export interface PassOutput {
  /** Empty if nothing changed. */
  readonly entry: Bytes
  /** The last entry so far. */
  readonly sequence: number
  /** No command so far has seen a later time. */
  readonly nowMs: number
  /** Answers that are not in the entry. They may depend on every entry up to `sequence`. */
  readonly parcels: readonly Parcel[]
  /** See `RequestContext`. They are published once the entry is committed. */
  readonly events?: Bytes
  /** When the next pass is due even without messages. */
  readonly wakeInMs: number
  /** No batch or long request is left, so the event loop may run the next pass itself. */
  readonly isIdle: boolean
  /** Each must run in another thread, and get one result. */
  readonly longInputs: readonly LongInput[] | undefined
}
