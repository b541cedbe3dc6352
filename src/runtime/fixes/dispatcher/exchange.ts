/** Sends one request through a dispatcher, and receives its response. */
import type { Readable } from 'node:stream'
import type { Dispatcher } from './choice.ts'

export interface Incoming {
  readonly status: number
  readonly statusText: string
  readonly headers: Headers
  /** Destroying it aborts the request. */
  readonly body: Readable
}

type HeaderValue = string | Buffer | readonly (string | Buffer)[] | undefined

interface Controller {
  abort(reason: unknown): void
  pause(): void
  resume(): void
}

export function exchange(dispatcher: Dispatcher, options: object, signal: AbortSignal) {
  return new Promise<Incoming>((resolve, reject) => {
    signal.throwIfAborted()
    const receiver = new Receiver(signal, resolve, reject)
    try {
      dispatcher.dispatch(options, handlerOf(receiver))
    } catch (error) {
      receiver.fail(error)
    }
  })
}

/** Has both interfaces: undici 6 calls the first, undici 8 the second, and undici 7 either. */
function handlerOf(receiver: Receiver): object {
  return {
    onConnect: (abort: Controller['abort']) => receiver.connect(abort),
    onHeaders(status: number, raw: readonly HeaderValue[], resume: () => void, text?: string) {
      const names = raw.filter((_, index) => index % 2 === 0)
      const pairs = names.map((name, index) => [String(name), raw[2 * index + 1]] as const)
      receiver.start(status, text, pairs, resume)
      return true
    },
    onData: (chunk: Buffer) => receiver.push(chunk),
    onComplete: () => receiver.end(),
    onError: (error: unknown) => receiver.fail(error),

    onRequestStart: (controller: Controller) => receiver.connect(why => controller.abort(why)),
    onResponseStart(controller: Controller, status: number, headers: object, text?: string) {
      receiver.start(status, text, Object.entries(headers), () => controller.resume())
    },
    onResponseData(controller: Controller, chunk: Buffer) {
      if (!receiver.push(chunk)) controller.pause()
    },
    onResponseEnd: () => receiver.end(),
    onResponseError: (_: Controller, error: unknown) => receiver.fail(error),
  }
}

class Receiver {
  readonly #signal: AbortSignal
  readonly #resolve: (incoming: Incoming) => void
  readonly #reject: (error: unknown) => void
  readonly #onAbort = () => this.#cancel(this.#signal.reason)
  #abort: Controller['abort'] | undefined
  #body: Readable | undefined
  #isFinished = false

  constructor(
    signal: AbortSignal,
    resolve: (incoming: Incoming) => void,
    reject: (error: unknown) => void,
  ) {
    this.#signal = signal
    this.#resolve = resolve
    this.#reject = reject
    signal.addEventListener('abort', this.#onAbort)
  }

  connect(abort: Controller['abort']): void {
    this.#abort = abort
    if (this.#signal.aborted) abort(this.#signal.reason)
  }

  start(
    status: number,
    statusText: string | undefined,
    pairs: readonly (readonly [string, HeaderValue])[],
    resume: () => void,
  ): void {
    if (status < 200) return
    const headers = new Headers()
    for (const [name, values = []] of pairs) {
      for (const value of [values].flat()) {
        headers.append(name, Buffer.isBuffer(value) ? value.toString('latin1') : value)
      }
    }
    const { Readable } = process.getBuiltinModule('node:stream')
    const body = new Readable({
      read: () => resume(),
      destroy: (error, done) => {
        this.#cancel(error ?? new DOMException('The operation was aborted.', 'AbortError'))
        done(error)
      },
    })
    // The reader of the body gets the error, if there is one.
    this.#body = body.on('error', () => undefined)
    this.#resolve({ status, statusText: statusText ?? '', headers, body })
  }

  /** False asks the dispatcher to pause. */
  push(chunk: Buffer): boolean {
    return chunk.length === 0 || this.#body?.push(chunk) !== false
  }

  end(): void {
    this.#finish()
    this.#body?.push(null)
  }

  fail(error: unknown): void {
    if (this.#isFinished) return
    this.#finish()
    this.#reject(error)
    this.#body?.destroy(error as Error)
  }

  #cancel(reason: unknown): void {
    if (this.#isFinished) return
    this.fail(reason)
    this.#abort?.(reason)
  }

  #finish(): void {
    this.#isFinished = true
    this.#signal.removeEventListener('abort', this.#onAbort)
  }
}
