/** What the event loop and the threads of thread.ts exchange. */
import type { Bytes } from '../../store/redis/codec.ts'
import type { LongInput, LongResult } from './long/run.ts'
import type { EpochStart, InlineChanges, PassInput, PassOutput } from './passes.ts'

export interface ThreadStart {
  /** The LMDB file. */
  readonly path: string
  /** Shared memory: the flags of its `FileTrust`. */
  readonly trust: Int32Array
  /** Undefined for a thread that runs long requests. */
  readonly epoch: EpochStart | undefined
  /** Shared memory: 1 once the thread should stop. */
  readonly isStopping: Int32Array
  /** The thread sets it to 1 once it has opened the file. */
  readonly hasStarted: Int32Array
  /** Shared memory: the stream and id of the running batch. */
  readonly running: Float64Array
  /** Shared memory: the response to `subscribersOf`. */
  readonly count: Int32Array
}

export const noCount = -1
export const failedCount = -2

export type ToThread = ThreadStart | PassInput | InlineChanges | LongInput | 'stop'

export type FromThread =
  | PassOutput
  | LongResult
  | { readonly stack: string; readonly operation: string; readonly appId: string | undefined }
  | { readonly subscribersOf: readonly [appId: string, channel: Bytes, isSharded: boolean] }

/** The buffers that move to the receiver with a result. */
export function buffersOf(result: LongResult): ArrayBuffer[] {
  return 'slices' in result ? [...result.slices, result.answer, result.changedKeys] : []
}
