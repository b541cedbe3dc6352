/** Uploads and downloads: named methods whose request or response body may have any size. */

import { FndError } from '../../base/errors.ts'
import * as is from '../../base/shape.ts'
import { unreachable } from './connection.ts'
import type { CallLink } from './exchanges/calls.ts'
import { services } from './exchanges/exchange-frames.ts'
import type { ChunkSource } from './exchanges/flow.ts'
import type { IncomingRequest, IncomingRequestHandler } from './exchanges/requests-in.ts'
import type { PeerRequest } from './exchanges/requests-out.ts'
import { fndErrorOf } from './failure.ts'
import { decodeJson, encodeJson } from './frames.ts'
import { noHandlerError } from './handlers.ts'
import type { PeerHandlers } from './types.ts'

/** UTF-8 bytes as a Latin-1 string, which is how heads of exchanges are passed. */
function jsonHead(value: unknown): string {
  return Buffer.from(encodeJson(value)).toString('latin1')
}

/** A body source that keeps its own error, for the caller of the transfer. */
class BodySource implements ChunkSource {
  readonly #iterator: AsyncIterator<Uint8Array>
  readonly #onError: (cause: unknown) => unknown

  /** `onError` returns the error to send to the peer. */
  constructor(body: AsyncIterable<Uint8Array>, onError: (cause: unknown) => unknown) {
    this.#iterator = body[Symbol.asyncIterator]()
    this.#onError = onError
  }

  async next() {
    try {
      return await this.#iterator.next()
    } catch (cause) {
      throw this.#onError(cause)
    }
  }

  cancel(): void {
    // The rest is cancelled, so an error no longer matters.
    void this.#iterator.return?.().then(undefined, () => undefined)
  }
}

interface TransferResponse {
  readonly head: unknown
  readonly body: Uint8Array | ReadableStream<Uint8Array>
}

class Transfer implements PeerRequest {
  readonly requestHead: string
  readonly requestBody: ChunkSource | null
  readonly #response = Promise.withResolvers<TransferResponse>()
  #bodyError: { readonly cause: unknown } | undefined

  constructor(method: string, head: unknown, body: AsyncIterable<Uint8Array> | undefined) {
    this.requestHead = jsonHead({ method, head })
    const onError = (cause: unknown) => {
      this.#bodyError = { cause }
      return cause
    }
    this.requestBody = body === undefined ? null : new BodySource(body, onError)
  }

  get response(): Promise<TransferResponse> {
    return this.#response.promise
  }

  onPeerResponse(head: Buffer, body: TransferResponse['body']): void {
    this.#response.resolve({ head: decodeJson(head), body })
  }

  onPeerFinished(error: FndError | undefined): void {
    // No effect if the response has arrived already.
    if (error !== undefined) this.#response.reject(this.#bodyError?.cause ?? error)
  }
}

function begin(link: CallLink, peerName: string, kind: 'upload' | 'download', transfer: Transfer) {
  if (link.request(services[kind], transfer) === undefined) {
    transfer.requestBody?.cancel()
    throw unreachable(peerName, 'it cannot accept a transfer now')
  }
  return transfer.response
}

export interface TransferTarget {
  readonly link: CallLink
  readonly peerName: string
}

export async function upload(
  { link, peerName }: TransferTarget,
  method: string,
  head: unknown,
  body: AsyncIterable<Uint8Array>,
): Promise<unknown> {
  return (await begin(link, peerName, 'upload', new Transfer(method, head, body))).head
}

export async function download(
  { link, peerName }: TransferTarget,
  method: string,
  head: unknown,
): Promise<{ head: unknown; body: AsyncIterable<Uint8Array> }> {
  const response = await begin(link, peerName, 'download', new Transfer(method, head, undefined))
  return { head: response.head, body: streamOf(response.body) }
}

function streamOf(body: TransferResponse['body']): ReadableStream<Uint8Array> {
  return body instanceof ReadableStream
    ? body
    : new Blob([body as Uint8Array<ArrayBuffer>]).stream()
}

/** The server's handlers, by service. */
export function transferHandlers(
  handlers: PeerHandlers,
  onBug: (error: unknown) => void,
): [number, IncomingRequestHandler][] {
  const request = (serve: typeof serveDownload) => (incoming: IncomingRequest) => {
    incoming.notifyStarted()
    serve(handlers, incoming, onBug).catch(error => incoming.fail(fndErrorOf(error, onBug)))
  }
  return [
    [services.upload, request(serveUpload)],
    [services.download, request(serveDownload)],
  ]
}

function methodOf(head: Buffer): { readonly method: string; readonly head: unknown } {
  const parsed = is.fieldsOf(decodeJson(head))
  if (typeof parsed.method !== 'string') throw new FndError('peer-method-unknown')
  return { method: parsed.method, head: parsed.head }
}

async function serveUpload(handlers: PeerHandlers, request: IncomingRequest): Promise<void> {
  const { method, head } = methodOf(request.head)
  const { uploads } = handlers
  const handler = Object.hasOwn(uploads, method) ? uploads[method] : undefined
  if (handler === undefined) throw noHandlerError(handlers, method)
  const response = await handler({ from: request.from, method, head }, bodyOf(request))
  request.respond(jsonHead(response), new Uint8Array(0))
}

async function* bodyOf(request: IncomingRequest): AsyncGenerator<Uint8Array> {
  request.tryStart()
  if (request.body instanceof ReadableStream) yield* request.body
}

async function serveDownload(
  handlers: PeerHandlers,
  request: IncomingRequest,
  onBug: (error: unknown) => void,
): Promise<void> {
  const { method, head } = methodOf(request.head)
  const { downloads } = handlers
  const handler = Object.hasOwn(downloads, method) ? downloads[method] : undefined
  if (handler === undefined) throw noHandlerError(handlers, method)
  const response = await handler({ from: request.from, method, head })
  const source = new BodySource(response.body, cause => fndErrorOf(cause, onBug))
  request.respond(jsonHead(response.head), source)
}
