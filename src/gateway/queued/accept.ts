/** Turns a request into a queued call, and responds 202. */
import { timingSafeEqual } from 'node:crypto'
import { FndError } from '../../base/errors.ts'
import { timeOfId } from '../../base/ids/ids.ts'
import { bodyChunks, readText } from '../../http/read-body.ts'
import { expectCollecting, type HttpRequest } from '../../http/server/request.ts'
import { type RawResponse, toWebResponse } from '../../http/server/response.ts'
import { baseOf } from '../../http/url.ts'
import { asyncSetting, policyOf } from '../../model/queue/retry-policy.ts'
import { type Contents, noBytes } from '../../queue/contents.ts'
import { credentialsIn, type Sender } from '../../queue/idempotency.ts'
import type { Accepted, CallOptions, Intake } from '../../queue/intake.ts'
import { inlineBytesMax } from '../../store/queue/entry.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { WireAccepted, WireBatch } from '../../wire/calls.ts'
import type { JsonResponse } from '../../wire/route.ts'
import { type CallPlan, incomingBody, linesOf } from '../call-handler.ts'
import type { Callers } from '../forwarded.ts'
import { IncomingHead, invokeLines, type TokenFinder } from '../request-headers.ts'
import { batchBytesMax, parseBatch } from './batch.ts'
import { invalidField, type OptionName, optionHeaders, readOptions } from './options.ts'

export interface AcceptorDeps {
  readonly intake: Intake
  readonly contents: Contents
  /** A MAC in base64url, under a key that all nodes have. */
  readonly sign: (text: string, createdMs: number) => string
  readonly callers: Pick<Callers, 'of'>
  readonly tokens: TokenFinder
  /** The name of the request's token or invoke key, if that may call the route. */
  readonly callerOf: (request: HttpRequest, route: FnRoute) => string | undefined
  readonly isStatic: (route: FnRoute) => Promise<boolean>
  readonly publicUrl: string
  readonly callbackHosts: readonly string[]
  /** 0 = no limit. */
  readonly requestBytesMax: number
}

/** 132 bits. */
const macLength = 22
const jsonType = 'application/json; charset=utf-8'
const headerOf = (name: OptionName) => optionHeaders[name]

/** Without a token, an option that makes a call wait or work longer is a visitor's own choice. */
function senderOf(
  { route, trigger }: CallPlan<FnRoute>,
  caller: string | undefined,
  { dueMs = 0, orderKey, callback }: CallOptions,
): Sender {
  if (caller !== undefined) return { source: 'trusted', identity: caller }
  const { annotations } = route.fn
  const isAlwaysQueued =
    trigger !== undefined &&
    annotations[asyncSetting] === 'true' &&
    policyOf(annotations).asyncMethods?.includes(trigger.method) !== false
  const hasOptions = dueMs > 0 || orderKey !== undefined || callback !== undefined
  return { source: isAlwaysQueued && !hasOptions ? 'route' : 'visitor', identity: '' }
}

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
    await this.#refuseStatic(route)
    const source = {
      value: (name: OptionName) => request.headers.get(headerOf(name)),
      field: headerOf,
    }
    const options = readOptions(source, callbackHosts, Date.now())
    contents.checkFits(head.length ?? 0)
    const incoming = (await incomingBody(request, head, this.#deps)).body ?? new Uint8Array()
    const body = incoming instanceof Uint8Array ? incoming : bodyChunks({ body: incoming })
    // The start of a body is collected, because a short one is not stored as a file.
    expectCollecting(request, inlineBytesMax)
    const accepted = await intake.submit({
      fn: route.fn,
      routeId: route.id,
      lines: linesOf(plan),
      body,
      options,
      sender: senderOf(plan, plan.caller ?? this.#deps.callerOf(request, route), options),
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
    route: FnRoute,
    admit: (calls: number) => void,
    rewriteLines?: (lines: string) => string,
  ): Promise<JsonResponse<WireBatch>> {
    const { intake, callbackHosts, requestBytesMax, callerOf, tokens } = this.#deps
    const { headers } = request
    await this.#refuseStatic(route)
    const text = await readText(request, Math.min(batchBytesMax, requestBytesMax || batchBytesMax))
    const context = { fn: route.fn, headers, callbackHosts, nowMs: Date.now() }
    const submissions = parseBatch(text.replace(/^\ufeff/, ''), context).map(one =>
      rewriteLines === undefined ? one : { ...one, lines: rewriteLines(one.lines) },
    )
    admit(submissions.length)
    const head = new IncomingHead(headers, tokens)
    const caller = callerOf(request, route)
    const sender: Sender = {
      source: caller === undefined ? 'visitor' : 'trusted',
      identity: `${caller ?? ''}\n${credentialsIn(invokeLines(head))}`,
    }
    const all = await intake.submitAll(submissions.map(one => ({ ...one, sender })))
    const base = this.#baseOf(request, head)
    const calls = all.map(({ id }) => ({ call_id: id, location: this.#locationOf(base, id) }))
    const { index, term, ackedBy } = (all[0] as Accepted).receipt
    const body = JSON.stringify({ calls, index, term, acked_by: ackedBy } satisfies WireBatch)
    return new Response(`${body}\n`, {
      status: 202,
      headers: { 'Content-Type': jsonType },
    }) as JsonResponse<WireBatch>
  }

  async #refuseStatic(route: FnRoute): Promise<void> {
    if (!(await this.#deps.isStatic(route))) return
    throw new FndError('invalid-field', {
      field: 'Fn-Invoke-Type',
      message: 'A static site queues no calls; use neither Fn-Invoke-Type: detached nor --async',
    })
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
