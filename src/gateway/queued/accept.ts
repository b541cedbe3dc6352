/** Turns a request into a queued call, and responds 202. */
import { timingSafeEqual } from 'node:crypto'
import { FndError } from '../../base/errors.ts'
import { timeOfId } from '../../base/ids.ts'
import { bodyChunks, readText } from '../../http/read-body.ts'
import type { HttpRequest } from '../../http/server/request.ts'
import { type RawResponse, toWebResponse } from '../../http/server/response.ts'
import { baseOf } from '../../http/url.ts'
import type { Fn } from '../../model/objects.ts'
import { policyOf } from '../../model/queue/retry-policy.ts'
import { type Contents, noBytes } from '../../queue/contents.ts'
import type { Accepted, Intake } from '../../queue/intake.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { WireAccepted, WireBatch } from '../../wire/calls.ts'
import type { JsonResponse } from '../../wire/route.ts'
import { type CallPlan, incomingBody, linesOf } from '../call-handler.ts'
import type { Callers } from '../forwarded.ts'
import { IncomingHead } from '../request-headers.ts'
import { batchBytesMax, parseBatch } from './batch.ts'
import { invalidField, type OptionName, optionHeaders, readOptions } from './options.ts'

export interface AcceptorDeps {
  readonly intake: Intake
  readonly contents: Contents
  /** A MAC in base64url, under a key that all nodes have. */
  readonly sign: (text: string, createdMs: number) => string
  readonly callers: Pick<Callers, 'of'>
  readonly publicUrl: string
  readonly callbackHosts: readonly string[]
  /** 0 = no limit. */
  readonly requestBytesMax: number
}

/** 132 bits. */
const macLength = 22
const jsonType = 'application/json; charset=utf-8'
const headerOf = (name: OptionName) => optionHeaders[name]

export class Acceptor {
  readonly #deps: AcceptorDeps

  constructor(deps: AcceptorDeps) {
    this.#deps = deps
  }

  /** Rejects with `FndError`. */
  async enqueue(request: HttpRequest, plan: CallPlan<FnRoute>): Promise<RawResponse> {
    const { route, head } = plan
    const { intake, contents, callbackHosts } = this.#deps
    if (request.headers.has('sec-websocket-key')) throw invalidField('Upgrade', 'cannot be queued')
    const source = {
      value: (name: OptionName) => request.headers.get(headerOf(name)),
      field: headerOf,
    }
    const options = readOptions(source, callbackHosts, Date.now())
    contents.checkFits(head.length ?? 0)
    const incoming = (await incomingBody(request, head, this.#deps)).body ?? new Uint8Array()
    const body = incoming instanceof Uint8Array ? incoming : bodyChunks({ body: incoming })
    const accepted = await intake.submit({
      fn: route.fn,
      routeId: route.id,
      lines: linesOf(plan),
      body,
      options,
    })
    const { asyncStatus } = policyOf(route.fn.annotations)
    // A caller that asks for queuing expects 202, whatever the senders of webhooks need.
    const isOwnStatus =
      asyncStatus !== 202 && request.headers.get('fn-invoke-type')?.toLowerCase() !== 'detached'
    return this.#acceptedResponse(request, accepted, head, isOwnStatus ? asyncStatus : 202)
  }

  /** `admit` gets the number of calls, and throws `FndError` to refuse them all. */
  async enqueueBatch(
    request: HttpRequest,
    fn: Fn,
    admit: (calls: number) => void,
    rewriteLines?: (lines: string) => string,
  ): Promise<JsonResponse<WireBatch>> {
    const { intake, callbackHosts, requestBytesMax } = this.#deps
    const { headers } = request
    const text = await readText(request, Math.min(batchBytesMax, requestBytesMax || batchBytesMax))
    const context = { fn, headers, callbackHosts, nowMs: Date.now() }
    const submissions = parseBatch(text.replace(/^\ufeff/, ''), context).map(one =>
      rewriteLines === undefined ? one : { ...one, lines: rewriteLines(one.lines) },
    )
    admit(submissions.length)
    const all = await intake.submitAll(submissions)
    const base = this.#baseOf(request, new IncomingHead(headers))
    const calls = all.map(({ id }) => ({ call_id: id, location: this.#locationOf(base, id) }))
    const { index, term, ackedBy } = (all[0] as Accepted).receipt
    const body = JSON.stringify({ calls, index, term, acked_by: ackedBy } satisfies WireBatch)
    return new Response(`${body}\n`, {
      status: 202,
      headers: { 'Content-Type': jsonType },
    }) as JsonResponse<WireBatch>
  }

  respond(request: HttpRequest, accepted: Accepted): JsonResponse<WireAccepted> {
    return toWebResponse(
      this.#acceptedResponse(request, accepted, new IncomingHead(request.headers)),
    ) as JsonResponse<WireAccepted>
  }

  #acceptedResponse(
    request: HttpRequest,
    { id, receipt }: Accepted,
    head: IncomingHead,
    status = 202,
  ): RawResponse {
    const { index, term, ackedBy } = receipt
    const body = JSON.stringify({
      call_id: id,
      index,
      term,
      acked_by: ackedBy,
    } satisfies WireAccepted)
    const location = this.#locationOf(this.#baseOf(request, head), id)
    const lines = `Fn-Call-Id: ${id}\r\nLocation: ${location}\r\n`
    // Some senders show the body of a 200 to their user, or read it as instructions.
    if (status !== 202) return { status, lines, body: noBytes, length: undefined }
    const typed = `Content-Type: ${jsonType}\r\n${lines}`
    return { status, lines: typed, body: Buffer.from(`${body}\n`), length: undefined }
  }

  /** Returns the id in `<id>.<MAC>`. Throws `FndError` if the MAC does not match. */
  verify(signed: string): string {
    const id = signed.slice(0, signed.indexOf('.'))
    const [given, expected] = [Buffer.from(signed), Buffer.from(this.#sign(id))]
    if (given.length === expected.length && timingSafeEqual(given, expected)) return id
    throw new FndError('unauthorized', {
      message: 'The signature in this call URL is invalid. Use the Location of the 202 response.',
    })
  }

  /** The MAC is in the path, so that `/response` and `?wait=` can simply be appended. */
  #locationOf(base: string, id: string): string {
    return `${base}/fnd/v1/calls/${this.#sign(id)}`
  }

  #sign(id: string): string {
    return `${id}.${this.#deps.sign(`call ${id}`, timeOfId(id)).slice(0, macLength)}`
  }

  #baseOf(request: HttpRequest, { forwarded }: IncomingHead): string {
    const { publicUrl, callers } = this.#deps
    if (publicUrl !== '') return publicUrl
    const base = baseOf(request)
    if (forwarded === undefined) return base
    const { scheme, host } = callers.of(request, base.replace(/^\w+:\/\//, ''), forwarded)
    return `${scheme}://${host}`
  }
}
