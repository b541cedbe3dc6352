/**
 * The queue's commands and their results. Field names and string values are part of the format:
 * commands are forwarded between nodes, and the JSON of each result goes into the queue's hash.
 */
import type { Limits } from '../../config/queue.ts'
import type { Audit } from '../state/kinds/access/audit.ts'

/** A request or a response. Its head is opaque to the store. */
export interface Content {
  readonly head: Uint8Array
  /** Empty when the body is in a file. */
  readonly body: Uint8Array
  /** Refers to the body's file, if the body is too long for a log entry. */
  readonly file?: FileRef | undefined
}

export interface FileRef {
  /** 64 hexadecimal digits. */
  readonly hash: string
  readonly bytes: number
}

export interface NewCall {
  readonly id: string
  readonly fnId: string
  /** The earliest time to run; a past time means at once. */
  readonly dueMs: number
  /** A function's calls with the same key run one at a time, in order of arrival; `''` for none. */
  readonly orderKey: string
  readonly idempotency?: Idempotency | undefined
  readonly request: Content
  /** Limit of the function's waiting calls, including this one. */
  readonly waitingMax: number
  /** The share of the queue that it counts against (shares.ts). A follow-up gets its source's. */
  readonly share?: string | undefined
}

/** The command version from which a call may have a `share`. */
export const sharesSince = 13

/** Digests, so that neither key nor request can be long. */
export interface Idempotency {
  /** Digest of the function and the caller's key. */
  readonly key: string
  /** Digest of everything that makes two requests equal. */
  readonly request: string
}

/** The result of an attempt. It finishes the call unless the call is to be retried. */
export interface AttemptEnd {
  readonly id: string
  /** The call's `attempt` when it was dispatched. */
  readonly attempt: number
  /** `lost` is a retry that does not count: the node or another call was at fault. */
  readonly outcome: 'done' | 'failed' | 'retry' | 'lost'
  /** When to retry. */
  readonly dueMs: number
  /** How long the result is retained after the call finishes. */
  readonly keepMs: number
  readonly startedMs: number
  readonly endedMs: number
  readonly nodeId: number
  /** HTTP status of the response; 0 if there was none. */
  readonly status: number
  /** Why the attempt failed; `''` on success. */
  readonly error: string
  /** The first line of what the function threw. Since command version 7. */
  readonly exception?: string | undefined
  /** The function's response. */
  readonly answer?: Content | undefined
  /** Calls to enqueue when this one finishes. They have wider limits: no caller could retry. */
  readonly followUps: readonly NewCall[]
}

/** An attempt that was running when its call was cancelled. */
export type CancelledRun = Pick<AttemptEnd, 'id' | 'attempt' | 'startedMs' | 'nodeId'>

/**
 * The leader stamps its time into each command. Rows expire by the newest of these times, so that
 * all nodes agree.
 */
export type QueueCommand = QueueChange & { readonly audit?: Audit | undefined }

type QueueChange =
  /** Enqueues all of the calls or none. */
  | {
      readonly type: 'keep'
      readonly atMs: number
      readonly limits: Limits
      readonly calls: readonly NewCall[]
    }
  /** Records the results of attempts. */
  | {
      readonly type: 'end'
      readonly atMs: number
      readonly limits: Limits
      readonly ends: readonly AttemptEnd[]
    }
  /** Cancels calls, even running ones, whose results are then ignored. */
  | {
      readonly type: 'cancel'
      readonly atMs: number
      readonly keepMs: number
      readonly ids: readonly string[]
      readonly runs?: readonly CancelledRun[] | undefined
    }
  /** Runs finished calls again, with the same request. */
  | {
      readonly type: 'redrive'
      readonly atMs: number
      readonly limits: Limits
      readonly ids: readonly string[]
    }
  /** Runs finished calls again as calls of another function. The rest of a delay still holds. */
  | {
      readonly type: 'move'
      readonly atMs: number
      readonly limits: Limits
      readonly fnId: string
      readonly ids: readonly string[]
    }
  /** Deletes finished calls. */
  | { readonly type: 'drop'; readonly atMs: number; readonly ids: readonly string[] }
  /** Removes expired rows. Other commands do so too, a few at a time. */
  | { readonly type: 'sweep'; readonly atMs: number }

/**
 * The limit that was reached: the function's waiting calls, all waiting calls, total bytes,
 * idempotency keys, or the call's share of one of those.
 */
export type QueueLimit =
  'function-full' | 'queue-full' | 'bytes-full' | 'idempotency-full' | ShareLimit

export type ShareLimit = 'share-calls-full' | 'share-bytes-full' | 'share-keys-full'

export type EnqueueResult =
  | { readonly ok: true; readonly calls: readonly EnqueuedCall[] }
  /** `call` is the index of the refused call in the command. Nothing was stored. */
  | { readonly ok: false; readonly call: number; readonly reason: QueueLimit | 'key-reused' }

export interface EnqueuedCall {
  /** The earlier call's id, if the idempotency key was used before. */
  readonly id: string
  /** False for a duplicate. */
  readonly isNew: boolean
}

/** The result for one id of a command. */
export type ChangeResult =
  | 'ok'
  /** The call does not exist, or no longer does. */
  | 'unknown'
  /** The call has already finished. */
  | 'ended'
  /** The call has not finished, so it cannot be dropped or redriven. */
  | 'waiting'
  /** The attempt is not the call's current one. */
  | 'stale'
  | QueueLimit

/** One for each id, in order. */
export type ChangeResults = readonly ChangeResult[]

export type QueueResult = EnqueueResult | ChangeResults

/** The effects of a command, for listeners that track the queue in memory. */
export interface QueueChanges {
  /** Functions with a new call to dispatch, and when the first is due; 0 for now. */
  readonly offered: ReadonlyMap<string, number>
  /** Calls that finished. */
  readonly endedIds: readonly string[]
  /** A snapshot was installed, so everything may have changed. */
  readonly isReset: boolean
}
