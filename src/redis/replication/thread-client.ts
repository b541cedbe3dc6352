/** Starts and stops the executor's thread (thread.ts). */
import type { ContextPorts } from './context.ts'
import type { ExecutorThread, ThreadEvents } from './epoch.ts'
import type { EpochStart } from './executor.ts'
import type { FromThread, ToThread } from './thread-messages.ts'
import { executorThreadUrl } from './thread-source.ts'

export interface ThreadOptions extends Pick<ContextPorts, 'countSubscribers'> {
  readonly path: string
  readonly onError: (stack: string) => void
}

/** How long a thread has to finish its turn and close the file. */
const stopMs = 1000

export function startExecutorThread(
  options: ThreadOptions,
  epoch: EpochStart,
  events: ThreadEvents,
): ExecutorThread & { readonly closed: Promise<void> } {
  const running = new Float64Array(new SharedArrayBuffer(16))
  const count = new Int32Array(new SharedArrayBuffer(4))
  const thread = new Worker(executorThreadUrl, { smol: true })
  const post = (message: ToThread) => thread.postMessage(message)
  const closed = Promise.withResolvers<void>()
  let isClosed = false
  let timer: Timer | undefined
  thread.onmessage = ({ data }: MessageEvent<FromThread>) => {
    if ('entry' in data) return events.output(data)
    if ('error' in data) return options.onError(data.error)
    Atomics.store(count, 0, options.countSubscribers(...data.subscribersOf))
    Atomics.notify(count, 0)
  }
  thread.onerror = ({ message }) => events.died(message)
  thread.addEventListener('close', () => {
    isClosed = true
    clearTimeout(timer)
    closed.resolve()
    events.died('it exited')
  })
  post({ path: options.path, epoch, running, count })
  return {
    closed: closed.promise,
    post,
    stop: () => {
      if (!isClosed) {
        post('stop')
        timer = setTimeout(() => {
          thread.terminate()
          closed.resolve()
        }, stopMs)
      }
      return { stream: running[0] ?? 0, batch: running[1] ?? 0 }
    },
  }
}
