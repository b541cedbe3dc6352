/** What the queue is asked to keep, to change and to tell. No effects. */

/** A request, or an answer: what its head holds is the business of whoever calls functions. */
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
  /** Not before this time; at once when it is over. */
  readonly dueMs: number
  /** Calls of a function with the same key run one after the other, as they came; `''` for none. */
  readonly orderKey: string
  readonly idempotency?: Idempotency | undefined
  readonly request: Content
  /** So many calls of the function may wait, this one included. */
  readonly waitingMax: number
}

/** Digests, so that neither key nor request can be long. */
export interface Idempotency {
  /** Of the function and the key that the caller gave. */
  readonly key: string
  /** Of all that makes two requests the same. */
  readonly request: string
}

export interface Limits {
  /** Calls that wait, of all functions. */
  readonly waitingMax: number
  /** Of all that is kept: calls that wait, and those that ended. */
  readonly bytesMax: number
  readonly idempotencyMax: number
  /** Calls that ended well: the oldest make room for new ones, also when bytes are short. */
  readonly doneMax: number
}

/** How an attempt ended, and with it the call, unless it is to run again. */
export interface AttemptEnd {
  readonly id: string
  /** Which it was: the call's `attempt` when it was given out. */
  readonly attempt: number
  /** `lost` is a retry that does not count against the call's attempts: it may never have begun. */
  readonly outcome: 'done' | 'failed' | 'retry' | 'lost'
  /** When it is to run again. */
  readonly dueMs: number
  /** How long what became of it is kept, from the end on. */
  readonly keepMs: number
  readonly startedMs: number
  readonly endedMs: number
  readonly nodeId: number
  /** Of the answer; 0 when there was none. */
  readonly status: number
  /** Why it did not come to a good answer; `''` when it did. */
  readonly error: string
  readonly answer?: Content | undefined
  /** Calls that are enqueued with a final end, whatever the limits: nobody could be refused. */
  readonly followUps: readonly NewCall[]
}

/**
 * The leader stamps its time into each command. What is too old by the newest of these times is
 * gone, on every node alike.
 */
export type QueueCommand =
  /** All or none. */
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
  /** Also of calls that run: their attempts come to nothing. */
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
  /** Forgets what is too old. Other commands do so too, a little at a time. */
  | { readonly type: 'sweep'; readonly atMs: number }

/**
 * Which limit was reached: calls of the function that wait, calls that wait in all, bytes in all,
 * or idempotency keys.
 */
export type QueueLimit = 'function-full' | 'queue-full' | 'bytes-full' | 'idempotency-full'

export type KeepResult =
  | { readonly ok: true; readonly calls: readonly Kept[] }
  /** `call` is the place in the command of the one that was refused. Nothing was kept. */
  | { readonly ok: false; readonly call: number; readonly reason: QueueLimit | 'key-reused' }

export interface Kept {
  /** Another than asked for when the idempotency key names an earlier call. */
  readonly id: string
  /** False for a call that was there. */
  readonly isNew: boolean
}

/** What one id of a command came to. */
export type ChangeResult =
  | 'ok'
  /** There is no such call, or not any more. */
  | 'unknown'
  /** It ended before. */
  | 'ended'
  /** It waits: only what ended can be dropped or run again. */
  | 'waiting'
  /** It was another attempt that ended before, or one that was never given out. */
  | 'stale'
  | QueueLimit

/** One for each id, in order. */
export type ChangeResults = readonly ChangeResult[]

export type QueueResult = KeepResult | ChangeResults

/** What a command did, for who follows the queue in memory. */
export interface QueueChanges {
  /** Functions that got a call to give out, and when the first is due; 0 for now. */
  readonly offered: ReadonlyMap<string, number>
  /** Calls that ended. */
  readonly endedIds: readonly string[]
  /** A snapshot took the place of all, so that everything may have changed. */
  readonly isReset: boolean
}
