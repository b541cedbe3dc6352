/** Starts and stops a thread that executes commands (thread.ts). */
import { startThread } from '../../base/threads/thread.ts'
import type { Bytes } from '../../store/redis/codec.ts'
import type { BatchName } from '../../store/redis/entry.ts'
import type { OnFault } from '../types.ts'
import type { LongResult } from './long/run.ts'
import type { EpochStart, PassOutput } from './passes.ts'
import { type FromThread, failedCount, type ToThread } from './thread-messages.ts'
import { executorThreadUrl } from './thread-source.ts'

export interface ThreadOptions {
  readonly path: string
  readonly trust: Int32Array
  /** The thread waits for the result. */
  readonly countSubscribers: (
    appId: string,
    channel: Bytes,
    isSharded: boolean,
  ) => number | Promise<number>
  readonly onFault: OnFault
  /** Gets a promise that resolves once the new thread has ended. */
  readonly onStart: (closed: Promise<void>) => void
}

export interface RedisThread {
  post(message: ToThread, moved?: ArrayBuffer[]): void
  /** Returns the batch that was running. */
  stop(): BatchName
}

/** How long a thread has to finish its pass and close the file. */
const stopMs = 1000

/** Throws if the process has too few file descriptors for a thread. */
export function startRedisThread<Output extends PassOutput | LongResult>(
  options: ThreadOptions,
  epoch: EpochStart | undefined,
  events: { output(output: Output): void; died(reason: string): void },
): RedisThread {
  const isStopping = new Int32Array(new SharedArrayBuffer(4))
  const hasStarted = new Int32Array(new SharedArrayBuffer(4))
  const running = new Float64Array(new SharedArrayBuffer(16))
  const count = new Int32Array(new SharedArrayBuffer(4))
  const thread = startThread(executorThreadUrl, { smol: true })
  const post: RedisThread['post'] = (message, moved) =>
    moved === undefined ? thread.postMessage(message) : thread.postMessage(message, moved)
  const closed = Promise.withResolvers<void>()
  let isClosed = false
  const respond = async (...query: Parameters<ThreadOptions['countSubscribers']>) => {
    let result = failedCount
    try {
      result = await options.countSubscribers(...query)
    } catch (cause) {
      options.onFault(cause, 'Redis command', query[0])
    }
    Atomics.store(count, 0, result)
    Atomics.notify(count, 0)
  }
  thread.onmessage = ({ data }: MessageEvent<FromThread>) => {
    if ('entry' in data || 'id' in data) events.output(data as Output)
    else if ('subscribersOf' in data) void respond(...data.subscribersOf)
    else {
      const { stack, operation, appId } = data
      options.onFault(Object.assign(new Error(stack.split('\n')[0]), { stack }), operation, appId)
    }
  }
  thread.onerror = ({ message }) => events.died(message)
  thread.addEventListener('close', () => {
    if (isClosed) return
    isClosed = true
    closed.resolve()
    events.died('it exited')
  })
  try {
    post({
      path: options.path,
      trust: options.trust,
      epoch,
      running,
      count,
      isStopping,
      hasStarted,
    })
  } catch (cause) {
    isClosed = true
    thread.terminate()
    throw cause
  }
  options.onStart(closed.promise)
  return {
    post,
    stop: () => {
      if (!isClosed) {
        terminateIfLate(thread, hasStarted, closed)
        Atomics.store(isStopping, 0, 1)
        post('stop')
      }
      return { stream: running[0] ?? 0, batch: running[1] ?? 0 }
    },
  }
}

/**
 * Terminating a thread while it loads lmdb's native module aborts the whole process, so the time
 * for stopping counts only once the thread has started.
 */
function terminateIfLate(
  thread: Worker,
  hasStarted: Int32Array,
  closed: PromiseWithResolvers<void>,
): void {
  const mayTerminate = Atomics.load(hasStarted, 0) === 1
  const timer = setTimeout(() => {
    if (!mayTerminate) return terminateIfLate(thread, hasStarted, closed)
    thread.terminate()
    closed.resolve()
  }, stopMs)
  void closed.promise.then(() => clearTimeout(timer))
}
