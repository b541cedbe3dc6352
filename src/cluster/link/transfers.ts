/** Uploads and downloads: named methods whose body, or answer, is of any size. */
import { FndError } from '../../errors.ts'
import type { CallLink } from './calls.ts'
import { unreachable } from './connection.ts'
import { services } from './exchange-frames.ts'
import { fndErrorOf } from './failure.ts'
import type { Pieces } from './flow.ts'
import { decodeJson, encodeJson } from './frames.ts'
import type { Served, ServedHandler } from './requests-in.ts'
import type { Asker } from './requests-out.ts'
import type { PeerHandlers } from './types.ts'

/** UTF-8 bytes as a Latin-1 string, which is how heads of exchanges are passed. */
function jsonHead(value: unknown): string {
  return Buffer.from(encodeJson(value)).toString('latin1')
}

/** A body source that keeps its own error, for the caller of the transfer. */
class Source implements Pieces {
  readonly #iterator: AsyncIterator<Uint8Array>
  readonly #onFault: (cause: unknown) => unknown

  /** `onFault` returns what the other side gets to know. */
  constructor(body: AsyncIterable<Uint8Array>, onFault: (cause: unknown) => unknown) {
    this.#iterator = body[Symbol.asyncIterator]()
    this.#onFault = onFault
  }

  async next() {
    try {
      return await this.#iterator.next()
    } catch (cause) {
      throw this.#onFault(cause)
    }
  }

  leave(): void {
    // The rest is cancelled, so an error no longer matters.
    void this.#iterator.return?.().then(undefined, () => undefined)
  }
}

interface Answer {
  readonly head: unknown
  readonly body: Uint8Array | ReadableStream<Uint8Array>
}

class Transfer implements Asker {
  readonly requestHead: string
  readonly requestBody: Pieces | null
  readonly #answer = Promise.withResolvers<Answer>()
  #fault: { readonly cause: unknown } | undefined

  constructor(method: string, head: unknown, body: AsyncIterable<Uint8Array> | undefined) {
    this.requestHead = jsonHead({ method, head })
    const onFault = (cause: unknown) => {
      this.#fault = { cause }
      return cause
    }
    this.requestBody = body === undefined ? null : new Source(body, onFault)
  }

  get answer(): Promise<Answer> {
    return this.#answer.promise
  }

  replied(head: Buffer, body: Answer['body']): void {
    this.#answer.resolve({ head: decodeJson(head)?.value, body })
  }

  ended(error: FndError | undefined): void {
    // No effect if the answer has arrived already.
    if (error !== undefined) this.#answer.reject(this.#fault?.cause ?? error)
  }
}

function begin(link: CallLink, what: string, kind: 'upload' | 'download', transfer: Transfer) {
  if (link.ask(services[kind], transfer) === undefined) {
    transfer.requestBody?.leave()
    throw unreachable(what, 'it cannot take a transfer now')
  }
  return transfer.answer
}

export interface TransferTarget {
  readonly link: CallLink
  readonly what: string
}

export async function upload(
  { link, what }: TransferTarget,
  method: string,
  head: unknown,
  body: AsyncIterable<Uint8Array>,
): Promise<unknown> {
  return (await begin(link, what, 'upload', new Transfer(method, head, body))).head
}

export async function download(
  { link, what }: TransferTarget,
  method: string,
  head: unknown,
): Promise<{ head: unknown; body: AsyncIterable<Uint8Array> }> {
  const answer = await begin(link, what, 'download', new Transfer(method, head, undefined))
  return { head: answer.head, body: streamOf(answer.body) }
}

function streamOf(body: Answer['body']): ReadableStream<Uint8Array> {
  return body instanceof ReadableStream
    ? body
    : new Blob([body as Uint8Array<ArrayBuffer>]).stream()
}

/** The server's handlers, by service. */
export function transferHandlers(
  handlers: PeerHandlers,
  onBug: (error: unknown) => void,
): [number, ServedHandler][] {
  const served = (serve: typeof serveDownload) => (request: Served) => {
    request.started()
    serve(handlers, request, onBug).catch(error => request.fail(fndErrorOf(error, onBug)))
  }
  return [
    [services.upload, served(serveUpload)],
    [services.download, served(serveDownload)],
  ]
}

function methodOf(head: Buffer): { readonly method: string; readonly head: unknown } {
  const begun = (decodeJson(head)?.value ?? {}) as Record<string, unknown>
  if (typeof begun.method !== 'string') throw new FndError('peer-method-unknown')
  return { method: begun.method, head: begun.head }
}

async function serveUpload({ uploads }: PeerHandlers, served: Served): Promise<void> {
  const { method, head } = methodOf(served.head)
  const handler = Object.hasOwn(uploads, method) ? uploads[method] : undefined
  if (handler === undefined) throw new FndError('peer-method-unknown', { detail: method })
  const answer = await handler({ from: served.from, method, head }, bodyOf(served))
  served.reply(jsonHead(answer), new Uint8Array(0))
}

async function* bodyOf(served: Served): AsyncGenerator<Uint8Array> {
  served.begins()
  if (served.body instanceof ReadableStream) yield* served.body
}

async function serveDownload(
  { downloads }: PeerHandlers,
  served: Served,
  onBug: (error: unknown) => void,
): Promise<void> {
  const { method, head } = methodOf(served.head)
  const handler = Object.hasOwn(downloads, method) ? downloads[method] : undefined
  if (handler === undefined) throw new FndError('peer-method-unknown', { detail: method })
  const answer = await handler({ from: served.from, method, head })
  const source = new Source(answer.body, cause => fndErrorOf(cause, onBug))
  served.reply(jsonHead(answer.head), source)
}
