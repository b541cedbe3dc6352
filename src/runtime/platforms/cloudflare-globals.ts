/** The globals of Cloudflare Workers that both Bun and Node lack. */
import { waitUntil } from '../stops/stopping.ts'
import { extendCrypto } from './cloudflare-crypto.ts'
import { defineLazily } from './lazy-property.ts'

export function installCloudflareGlobals(): void {
  // A cache may drop any entry at any time. This one keeps none.
  const cache = {
    match: async () => undefined,
    put: async () => undefined,
    delete: async () => false,
  }
  const caches = { default: cache, open: async () => cache }
  Object.assign(globalThis, { caches, scheduler: { wait } })
  Object.assign(Request.prototype, { cf: Object.freeze({}) })
  Object.assign(navigator, { sendBeacon })
  extendCrypto()
  reportRejections()
  let streams: ReturnType<typeof streamClasses> | undefined
  for (const name of ['IdentityTransformStream', 'FixedLengthStream'] as const) {
    defineLazily(globalThis, name, () => {
      streams ??= streamClasses()
      return streams[name]
    })
  }
}

function wait(ms: number, { signal }: { signal?: AbortSignal } = {}): Promise<void> {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted()
    const abort = () => {
      clearTimeout(timer)
      reject(signal?.reason)
    }
    const timer = setTimeout(() => {
      signal?.removeEventListener('abort', abort)
      resolve()
    }, ms)
    signal?.addEventListener('abort', abort, { once: true })
  })
}

function sendBeacon(url: string | URL, body: RequestInit['body'] = null): boolean {
  waitUntil(fetch(url, { method: 'POST', body }).then(response => response.body?.cancel()))
  return true
}

/** Passes the process's events for rejected promises on to the listeners of the global scope. */
function reportRejections(): void {
  const add = globalThis.addEventListener as ((...args: unknown[]) => void) | undefined
  const remove = globalThis.removeEventListener as typeof add
  const isRejection = (type: string) => /^(?:unhandledrejection|rejectionhandled)$/.test(type)
  let target: EventTarget | undefined
  Object.assign(globalThis, {
    addEventListener(...args: Parameters<EventTarget['addEventListener']>) {
      if (!isRejection(args[0])) return add?.(...args)
      target ??= rejectionEvents()
      target.addEventListener(...args)
    },
    removeEventListener(...args: Parameters<EventTarget['removeEventListener']>) {
      if (isRejection(args[0])) target?.removeEventListener(...args)
      else remove?.(...args)
    },
  })
}

function rejectionEvents(): EventTarget {
  const target = new EventTarget()
  const reasons = new WeakMap<Promise<unknown>, unknown>()
  const dispatch = (type: string, promise: Promise<unknown>) => {
    const event = new Event(type, { cancelable: true })
    return target.dispatchEvent(Object.assign(event, { promise, reason: reasons.get(promise) }))
  }
  process.on('unhandledRejection', (reason, promise) => {
    reasons.set(promise, reason)
    // The runtime leaves the report to a listener of the process, such as this one.
    if (dispatch('unhandledrejection', promise)) console.error('Unhandled rejection:', reason)
  })
  process.on('rejectionHandled', promise => dispatch('rejectionhandled', promise))
  return target
}

/** A copy, because a byte stream takes over the buffer of each chunk. */
function bytesOf(chunk: unknown): Uint8Array<ArrayBuffer> {
  if (typeof chunk === 'string') return new TextEncoder().encode(chunk)
  if (chunk instanceof ArrayBuffer) return new Uint8Array(chunk.slice(0))
  if (!ArrayBuffer.isView(chunk)) throw new TypeError('This stream takes only bytes and strings')
  return new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.byteLength).slice()
}

/** The readable side of a `TransformStream` does not allow a reader with its own buffer. */
function byteStreamOf(chunks: ReadableStream<Uint8Array<ArrayBuffer>>): ReadableStream {
  const reader = chunks.getReader()
  const source = {
    type: 'bytes',
    async pull(controller: ReadableByteStreamController) {
      const { done, value } = await reader.read()
      if (!done) return controller.enqueue(value)
      controller.close()
      controller.byobRequest?.respond(0)
    },
    cancel: (reason: unknown) => reader.cancel(reason),
  }
  return new ReadableStream(source as never)
}

function streamClasses() {
  class ByteStream extends TransformStream<unknown, Uint8Array<ArrayBuffer>> {
    constructor(length: number | undefined, strategy?: QueuingStrategy) {
      let count = 0
      const transform = (chunk: unknown, controller: TransformStreamDefaultController) => {
        const bytes = bytesOf(chunk)
        count += bytes.length
        if (count > (length ?? count))
          throw new TypeError(`More than ${length} bytes were written to a FixedLengthStream`)
        if (bytes.length > 0) controller.enqueue(bytes)
      }
      const flush = () => {
        if (count < (length ?? count))
          throw new TypeError(`A FixedLengthStream of ${length} bytes was closed after ${count}`)
      }
      super({ transform, flush }, strategy)
      Object.defineProperty(this, 'readable', { value: byteStreamOf(this.readable) })
    }
  }
  class IdentityTransformStream extends ByteStream {
    constructor(strategy?: QueuingStrategy) {
      super(undefined, strategy)
    }
  }
  class FixedLengthStream extends ByteStream {
    constructor(length: number | bigint, strategy?: QueuingStrategy) {
      if (!Number.isSafeInteger(Number(length)) || length < 0)
        throw new TypeError('The length of a FixedLengthStream must be a whole number of bytes')
      super(Number(length), strategy)
    }
  }
  return { IdentityTransformStream, FixedLengthStream }
}
