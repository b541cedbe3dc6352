/** Starts and stops the executor's thread (thread.ts). */
import { startThread } from '../../base/thread.ts'
import type { Bytes } from '../../store/redis/codec.ts'
import type { OnFault } from '../types.ts'
import type { ExecutorThread, ThreadEvents } from './epoch.ts'
import type { EpochStart } from './turns.ts'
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
}

/** How long a thread has to finish its turn and close the file. */
const stopMs = 1000

/** Throws if the process has too few file descriptors for a thread. */
export function startExecutorThread(
  options: ThreadOptions,
  epoch: EpochStart,
  events: ThreadEvents,
): ExecutorThread & { readonly closed: Promise<void> } {
  const running = new Float64Array(new SharedArrayBuffer(16))
  const count = new Int32Array(new SharedArrayBuffer(4))
  const thread = startThread(executorThreadUrl, { smol: true })
  const post = (message: ToThread) => thread.postMessage(message)
  const closed = Promise.withResolvers<void>()
  let isClosed = false
  let timer: Timer | undefined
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
    if ('entry' in data) events.output(data)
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
    clearTimeout(timer)
    closed.resolve()
    events.died('it exited')
  })
  try {
    post({ path: options.path, trust: options.trust, epoch, running, count })
  } catch (cause) {
    isClosed = true
    thread.terminate()
    throw cause
  }
  return {
    closed: closed.promise,
    post,
    stop: () => {
      if (!isClosed) {
        timer = setTimeout(() => {
          thread.terminate()
          closed.resolve()
        }, stopMs)
        post('stop')
      }
      return { stream: running[0] ?? 0, batch: running[1] ?? 0 }
    },
  }
}
