/** One request and its response on an HTTP/2 connection. */
import { Claim, type Holder, unchargedBytes } from '../../../base/buffers.ts'
import { free, isExpected } from '../../relay.ts'
import { dispatch, type ServerContext, stallMsMaxOf, sweepMs } from '../connections.ts'
import { ServerRequest } from '../request.ts'
import type { InterimSender } from '../request-body.ts'
import type { RequestErrorKind, RequestHead } from '../request-head.ts'
import {
  cancel,
  hasNoBody,
  noBytes,
  ownBytesOf,
  pump,
  type RawResponse,
  requestErrorResponse,
} from '../response.ts'
import { dateLine } from '../status-line.ts'
import { lingerMs } from '../transport.ts'
import {
  encodeFrame,
  encodePing,
  type Frame,
  frameTypes,
  type Http2ErrorKind,
  uint32,
} from './frames.ts'
import type { Outgoing, OutgoingHead, Output } from './output.ts'
import { Upload } from './upload.ts'

export interface StreamOwner {
  readonly server: ServerContext
  readonly output: Output
  readonly address: string
  readonly peerPort: number | undefined
  /** Handlers that have not responded, also those of streams that were reset. */
  handlers: number
  sendReset(streamId: number, kind: Http2ErrorKind): void
  onClosed(stream: Stream): void
}

/** How long the rest of an upload is discarded after a success. */
const leftoverMsMax = 60_000

export class Stream implements Outgoing, InterimSender, Holder {
  readonly id: number
  sendWindow: number
  readonly heads: OutgoingHead[] = []
  data: Uint8Array = noBytes
  sentBytes = 0
  stalledMs = 0
  isLast = false
  isQueued = false
  readonly #owner: StreamOwner
  #phase: 'awaited' | 'sending' | 'sent' | 'closed' = 'awaited'
  #request: ServerRequest | undefined
  /** Set until the client has ended its side. */
  #upload: Upload | undefined
  /** An upload given up after a refusal. Failing its reader at once would cut the response. */
  #abandoned: Upload | undefined
  /** For a whole response that the client has not taken. */
  #claim: Claim | undefined
  #isMalformed = false
  #isSuccess = false
  /** A response that waits for the end of the upload. */
  #delayed: RawResponse | undefined
  #leftoverMs = 0
  #memory: Uint8Array | undefined
  #onPieceSent: (() => void) | undefined

  constructor(owner: StreamOwner, id: number, sendWindow: number) {
    this.#owner = owner
    this.id = id
    this.sendWindow = sendWindow
  }

  get isBusy(): boolean {
    return this.#phase !== 'sent'
  }

  get isHeld(): boolean {
    return this.isBusy && this.#request?.isHeld === true
  }

  get peerPort(): number | undefined {
    return this.#owner.peerPort
  }

  requestIf(phase: 'awaited' | 'sending'): ServerRequest | undefined {
    return this.#phase === phase ? this.#request : undefined
  }

  start(head: RequestHead | RequestErrorKind, hasBody: boolean): void {
    if (hasBody) this.#expectBody(typeof head === 'string' ? 'chunked' : head.framing)
    if (typeof head === 'string') return this.#refuse(head)
    const owner = this.#owner
    const body = head.framing === 0 ? undefined : this.#upload?.body
    if (body !== undefined && head.headers.get('expect')?.toLowerCase() === '100-continue') {
      body.deferContinue(this)
    }
    this.#request = new ServerRequest(head, owner.address, body, this)
    owner.handlers += 1
    dispatch(owner.server, this.#request, this)
  }

  /** The response to a malformed request ends with a reset (RFC 9113 §8.1.1). */
  #refuse(kind: RequestErrorKind): void {
    const response = requestErrorResponse(kind)
    this.#isMalformed = response.status === 400
    this.#respond(response)
  }

  #expectBody(framing: RequestHead['framing']): void {
    const { output } = this.#owner
    this.#upload = new Upload(framing, this, bytes =>
      output.sendFrame(encodeFrame(frameTypes.windowUpdate, 0, this.id, uint32(bytes))),
    )
  }

  /** Returns the error with which the stream must be reset, if any. */
  receive(frame: Frame): Http2ErrorKind | undefined {
    return this.#upload === undefined ? 'streamClosed' : this.#upload.receive(frame)
  }

  /** Returns like `receive`. */
  receiveTrailers(areValid: boolean): Http2ErrorKind | undefined {
    return areValid || this.#upload === undefined ? this.receiveEnd() : 'protocol'
  }

  /** The client has ended its side. Returns like `receive`. */
  receiveEnd(): Http2ErrorKind | undefined {
    if (this.#upload === undefined) return 'streamClosed'
    // A client may give up its upload once it has the status.
    const isShort = !this.#upload.end()
    if (isShort && this.#phase === 'awaited') return 'protocol'
    if (isShort && this.#isSuccess) this.#upload.abort()
    else if (isShort) this.#abandoned = this.#upload
    this.#upload = undefined
    if (this.#delayed !== undefined) this.#respond(this.#delayed)
    else if (this.#phase === 'sent') this.close()
    return undefined
  }

  setWindow(bytes: number): void {
    this.sendWindow = bytes
    if (bytes > 0 && this.sentBytes < this.data.length) this.#owner.output.send(this)
  }

  sendInterim(status: 100 | 103, lines: string): void {
    if (this.#phase !== 'awaited') return
    this.heads.push({ status, lines })
    this.#owner.output.send(this)
  }

  send(response: RawResponse): void {
    this.#owner.handlers -= 1
    if (this.#phase === 'closed') return cancel(response.body)
    const upload = response.status < 400 ? this.#upload : undefined
    if (response.status < 300) upload?.body.sendContinue()
    // curl 7 hangs if a success, or a redirect that it follows, arrives before its upload has
    // finished, and fails on a reset.
    const isArriving = upload?.hasLength === true && !upload.body.awaitsContinue
    if (isArriving && response.body instanceof Uint8Array) {
      this.#delayed = response
      upload.body.drop()
    } else this.#respond(response)
  }

  #respond(response: RawResponse): void {
    const { status, body } = response
    const isBodiless = hasNoBody(status) || this.#request?.method === 'HEAD'
    const length = !isBodiless && body instanceof Uint8Array ? body.length : response.length
    const framing = length === undefined || hasNoBody(status) ? '' : `content-length: ${length}\r\n`
    this.#delayed = undefined
    this.#phase = 'sending'
    this.#isSuccess = status < 300
    this.heads.push({ status, lines: response.lines + framing + dateLine(Date.now()) })
    this.#owner.output.send(this)
    if (isBodiless) cancel(body)
    else if (body instanceof Uint8Array) this.data = body
    else return void this.#stream(response, body)
    this.isLast = !this.#isMalformed
    this.#memory = response.memory
    if (this.data.length <= unchargedBytes) return
    this.#claim = new Claim(this, this.#request?.appId)
    this.#claim.resize(ownBytesOf(response))
  }

  async #stream(response: RawResponse, body: ReadableStream<Uint8Array>): Promise<void> {
    const { server, output } = this.#owner
    const sendPiece = (piece: Uint8Array) =>
      new Promise<void>(resolve => {
        if (this.#phase === 'closed') return resolve()
        this.#onPieceSent = resolve
        this.data = piece
        output.send(this)
      })
    const request = this.#request
    if (request === undefined) return this.destroy()
    const isWhole = await pump(body, response, request, this, sendPiece).catch(error => {
      if (!isExpected(error)) server.onError(error)
    })
    if (isWhole !== true || this.#phase === 'closed') return this.destroy()
    this.isLast = true
    output.send(this)
  }

  onSent(): void {
    if (this.#isMalformed) return this.reset('protocol')
    if (!this.isLast) return this.#onPieceSent?.()
    this.#phase = 'sent'
    this.#claim?.resize(0)
    if (this.#memory !== undefined) free(this.#memory)
    if (this.#upload === undefined) this.close()
    else if (this.#isSuccess || this.#upload.isNearlyDone) this.#upload.body.drop()
    else {
      this.#upload.abort()
      this.#owner.output.sendFrame(encodePing(this.id))
    }
  }

  /**
   * Stops a refused upload (RFC 9113 §8.1), because a browser shows no response before that. curl 7
   * loses a response that arrives together with the reset, so this waits for the answer to a ping.
   */
  onResponseReceived(): void {
    if (this.#phase === 'sent') this.reset('none')
  }

  sweep(): void {
    this.#checkStall()
    this.#checkLeftover()
  }

  #checkStall(): void {
    const { output, server } = this.#owner
    const waitsForOthers = this.sendWindow > 0 && output.hasSentData
    const isStalled = this.sentBytes < this.data.length && !waitsForOthers && !this.isHeld
    this.stalledMs = isStalled ? this.stalledMs + sweepMs : 0
    if (this.stalledMs > stallMsMaxOf(server)) this.reset('cancel')
  }

  #checkLeftover(): void {
    if (this.#delayed === undefined && this.isBusy) return
    this.#leftoverMs += sweepMs
    if (this.#delayed !== undefined && this.#leftoverMs > lingerMs) this.#respond(this.#delayed)
    else if (this.#leftoverMs > (this.#isSuccess ? leftoverMsMax : lingerMs)) this.reset('none')
  }

  shed(): void {
    this.#request?.release(true)
    this.reset('cancel')
  }

  destroy(): void {
    this.reset('internal')
  }

  reset(kind: Http2ErrorKind): void {
    if (this.#phase === 'closed') return
    this.#owner.sendReset(this.id, kind)
    this.close()
  }

  close(): void {
    const isAborted = this.isBusy
    this.#phase = 'closed'
    this.#owner.onClosed(this)
    if (this.isQueued) this.#owner.output.withdraw(this)
    this.#upload?.abort()
    this.#abandoned?.abort()
    this.#claim?.resize(0)
    this.#request?.release()
    if (isAborted) this.#request?.abort()
    this.#onPieceSent?.()
  }
}
