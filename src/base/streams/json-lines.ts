/** Streams of JSON values, one on each line. */

/** Keeps proxies from closing a quiet stream, and reveals a reader that is gone. */
const heartbeatMs = 5000

export interface LineWriter<T> {
  /** Does nothing once the reader is gone. */
  write(value: T): void
  /** The reader is too slow for values that can be left out. */
  readonly isBacklogged: boolean
  /** Called when a backlog has cleared. */
  onDrain?: () => void
  /** Fires when the reader goes away. */
  readonly signal: AbortSignal
}

/** The same writer, for work that should end on this signal instead. */
export function withSignal<T>(writer: LineWriter<T>, signal: AbortSignal): LineWriter<T> {
  return Object.create(writer, { signal: { value: signal } })
}

/** The stream ends when `produce` does, which continues even without a reader. */
export function writeJsonLines<T>(
  produce: (writer: LineWriter<T>) => Promise<void>,
  backlogBytesMax = 4 * 2 ** 20,
): ReadableStream<Uint8Array> {
  const gone = new AbortController()
  let writer: LineWriter<T>
  const start = (controller: ReadableStreamDefaultController<Uint8Array>) => {
    const send = (text: string) => {
      if (!gone.signal.aborted) controller.enqueue(Buffer.from(`${text}\n`))
    }
    send('')
    const heartbeat = setInterval(() => send(''), heartbeatMs)
    writer = {
      write: value => send(JSON.stringify(value)),
      get isBacklogged() {
        return (controller.desiredSize ?? 0) <= 0
      },
      signal: gone.signal,
    }
    void produce(writer).finally(() => {
      clearInterval(heartbeat)
      if (!gone.signal.aborted) controller.close()
    })
  }
  const backlog = new ByteLengthQueuingStrategy({ highWaterMark: backlogBytesMax })
  const pull = () => writer.onDrain?.()
  return new ReadableStream<Uint8Array>({ start, pull, cancel: () => gone.abort() }, backlog)
}

export async function* readJsonLines(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<unknown> {
  const decoder = new TextDecoder()
  let rest = ''
  for await (const chunk of chunks) {
    const lines = (rest + decoder.decode(chunk, { stream: true })).split('\n')
    rest = lines.pop() ?? ''
    for (const line of lines) if (line !== '') yield JSON.parse(line)
  }
}
