/** What the event loop and the executor's thread exchange. */
import type { Bytes } from '../../store/redis/codec.ts'
import type { EpochStart, TurnInput, TurnOutput } from './turns.ts'

export interface ThreadStart {
  /** The LMDB file. */
  readonly path: string
  /** Shared memory: the flags of its `FileTrust`. */
  readonly trust: Int32Array
  readonly epoch: EpochStart
  /** Shared memory: the stream and id of the running batch. */
  readonly running: Float64Array
  /** Shared memory: the response to `subscribersOf`. */
  readonly count: Int32Array
}

export const noCount = -1
export const failedCount = -2

export type ToThread = ThreadStart | TurnInput | 'stop'

export type FromThread =
  | TurnOutput
  | { readonly stack: string; readonly operation: string; readonly appId: string | undefined }
  | { readonly subscribersOf: readonly [appId: string, channel: Bytes, isSharded: boolean] }
