/** The queue's commands and their results. No effects. */

/** A request or an answer. Its head is opaque to the store. */
export interface Content {
  readonly head: Uint8Array
  /** Empty when the body is in a file. */
  readonly body: Uint8Array
  /** The body by its SHA-256 and its length, when it is too long for an entry. */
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
  /** Calls of a function with the same key run one after the other, as they came; `''` for none. */
  readonly orderKey: string
  readonly idempotency?: Idempotency | undefined
  readonly request: Content
  /** Limit of the function's waiting calls, including this one. */
  readonly waitingMax: number
}

/** Digests, so that neither key nor request can be long. */
export interface Idempotency {
  /** Digest of the function and the caller's key. */
  readonly key: string
  /** Digest of everything that makes two requests equal. */
  readonly request: string
}

export interface Limits {
  /** Calls that wait, of all functions. */
  readonly waitingMax: number
  /** Limit of all stored bytes, for waiting and ended calls. */
  readonly bytesMax: number
  readonly idempotencyMax: number
  /** Limit of stored successful calls. The oldest are evicted, also when bytes run short. */
  readonly doneMax: number
}

/** How an attempt ended, and with it the call, unless it is to run again. */
export interface AttemptEnd {
  readonly id: string
  /** The call's `attempt` when it was dispatched. */
  readonly attempt: number
  /** `lost` is a retry that does not count against the call's attempts: it may never have begun. */
  readonly outcome: 'done' | 'failed' | 'retry' | 'lost'
  /** When it is to run again. */
  readonly dueMs: number
  /** How long the result is retained after the end. */
  readonly keepMs: number
  readonly startedMs: number
  readonly endedMs: number
  readonly nodeId: number
  /** HTTP status of the answer; 0 when there was none. */
  readonly status: number
  /** Why the attempt failed; `''` on success. */
  readonly error: string
  readonly answer?: Content | undefined
  /** Calls that are enqueued with a final end, whatever the limits: nobody could be refused. */
  readonly followUps: readonly NewCall[]
}

/**
 * The leader stamps its time into each command. Rows expire by the newest of these times, so that
 * all nodes agree.
 */
export type QueueCommand =
  /** Enqueues all of the calls or none. */
  | {
      readonly type: 'keep'
      readonly atMs: number
      readonly limits: Limits
      readonly calls: readonly NewCall[]
    }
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
    }
  /** Calls that ended run again, with the same request. */
  | {
      readonly type: 'redrive'
      readonly atMs: number
      readonly limits: Limits
      readonly ids: readonly string[]
    }
  /** Forgets calls that ended. */
  | { readonly type: 'drop'; readonly atMs: number; readonly ids: readonly string[] }
  /** Removes expired rows. Other commands do so too, a few at a time. */
  | { readonly type: 'sweep'; readonly atMs: number }

/**
 * Which limit was reached: calls of the function that wait, calls that wait in all, bytes in all,
 * or idempotency keys.
 */
export type QueueLimit = 'function-full' | 'queue-full' | 'bytes-full' | 'idempotency-full'

export type KeepResult =
  | { readonly ok: true; readonly calls: readonly Kept[] }
  /** `call` is the index of the refused call in the command. Nothing was stored. */
  | { readonly ok: false; readonly call: number; readonly reason: QueueLimit | 'key-reused' }

export interface Kept {
  /** The earlier call's id, if the idempotency key was used before. */
  readonly id: string
  /** False for a duplicate. */
  readonly isNew: boolean
}

/** The result for one id of a command. */
export type ChangeResult =
  | 'ok'
  /** There is no such call, or not any more. */
  | 'unknown'
  /** The call has ended already. */
  | 'ended'
  /** The call has not ended, so it cannot be dropped or redriven. */
  | 'waiting'
  /** The attempt is not the call's current one. */
  | 'stale'
  | QueueLimit

/** One for each id, in order. */
export type ChangeResults = readonly ChangeResult[]

export type QueueResult = KeepResult | ChangeResults

/** The effects of a command, for listeners that track the queue in memory. */
export interface QueueChanges {
  /** Functions with a new call to dispatch, and when the first is due; 0 for now. */
  readonly offered: ReadonlyMap<string, number>
  /** Calls that ended. */
  readonly endedIds: readonly string[]
  /** A snapshot was installed, so everything may have changed. */
  readonly isReset: boolean
}
