/** The client for handlers in fnd's own runtime; `runtime-protocol.ts` describes the exchange. */

import { hopByHopNames } from '../headers.ts'
import {
  type CallMetadata,
  escapePrefix,
  metadataHeader,
  serverHeaders,
  statusHeader,
} from '../runtime-protocol.ts'
import { callerPrefix, type TriggerRequest } from '../trigger-request.ts'
import { upgradeLines } from '../websocket/handshake.ts'
import { type ParsedResponseHead, withoutBlanks } from '../wire.ts'
import { Client, type ListenTarget } from './client.ts'
import type { Exchange, ExchangeLimits, ExchangeSink, OutgoingBody } from './exchange.ts'
import { serverHeadInContract } from './plain.ts'

/** The values of `Fn-Fdk-Version` and `Fn-Fdk-Runtime`, such as `fnd/0.9.0` and `node/24.16.0`. */
export interface FdkInfo {
  readonly version: string
  readonly runtime: string
}

const callStart = 'POST /call HTTP/1.1\r\nhost: localhost\r\n'
const handshakeStart = `GET /call HTTP/1.1\r\nhost: localhost\r\n${upgradeLines}`

/** A caller's headers on which the runtime or its server would act. */
const escapedNames: ReadonlySet<string> = new Set([
  ...hopByHopNames,
  'content-length',
  'expect',
  'host',
  'range',
  metadataHeader,
])

/** Headers that only fnd may set. A node of an old release may have let a caller's through. */
const fndNames: ReadonlySet<string> = new Set([
  'fn-call-id',
  'fn-deadline',
  'fnd-params',
  'fnd-ticket',
])

/** The header lines for a request to a trigger. `escaped` has the headers known to need that. */
function triggerLines(
  { url, method, prefix, fields }: Omit<CallMetadata, 'escaped'> & Pick<TriggerRequest, 'fields'>,
  outer?: readonly string[],
  escaped: string[] = [],
): string {
  let lines = ''
  for (let at = 0; at < fields.length; at += 2) {
    const name = fields[at] ?? ''
    const value = fields[at + 1] ?? ''
    if (escapedNames.has(name)) escaped.push(name, value)
    else if (!fndNames.has(name)) lines += `${name}: ${value}\r\n`
  }
  return lines + metadataLine({ url, method, prefix, escaped, outer })
}

function metadataLine(metadata: CallMetadata): string {
  return `${metadataHeader}: ${JSON.stringify(metadata)}\r\n`
}

/** The head of a call that has come straight from a trigger. `fndHeaders` is what fnd adds. */
export function triggerHead(fndHeaders: string, trigger: TriggerRequest): string {
  const { parameters } = trigger
  const own = parameters === '' ? '' : `fnd-params: ${parameters}\r\n`
  return callStart + fndHeaders + own + triggerLines(trigger)
}

const intentLine = /\nfn-intent: httprequest\r/i
const urlLine = /\nfn-http-request-url:/i
const metadataLines = new RegExp(`\r\n${metadataHeader}:(.*)`, 'gi')

/**
 * The head of a call that is given in Fn's contract: by id, from a peer or from the queue. Such a
 * call is a request to a trigger if its lines say so.
 */
export function runtimeHead(head: string, isHandshake = false): string {
  if (intentLine.test(head) && urlLine.test(head)) {
    return (isHandshake ? handshakeStart : callStart) + decodedLines(head.slice(callStart.length))
  }
  const escaped: string[] = []
  const others = head.replace(metadataLines, (_, value) => {
    escaped.push(metadataHeader, value)
    return ''
  })
  return escaped.length === 0 ? head : others + metadataLine({ escaped })
}

function decodedLines(contractLines: string): string {
  const fields: string[] = []
  const escaped: string[] = []
  const outer: string[] = []
  let url: string | undefined
  let method: string | undefined
  let prefix: string | undefined
  let lines = ''
  for (let at = 0, next = 0; at < contractLines.length; at = next) {
    next = contractLines.indexOf('\n', at) + 1 || contractLines.length
    const colon = contractLines.indexOf(':', at)
    const name = contractLines.slice(at, colon).toLowerCase()
    const value = withoutBlanks(contractLines, colon + 1, next - 2)
    if (name.startsWith(callerPrefix) && name !== callerPrefix) {
      const own = name.slice(callerPrefix.length)
      // The type without a prefix is the one that describes the body.
      if (own === 'content-type') escaped.push(own, value)
      else fields.push(own, value)
    } else if (name === 'fn-http-request-url') url = value
    else if (name === 'fn-http-method') method = value
    else if (name === 'fnd-prefix') prefix = value
    else if (name === 'content-type' || fndNames.has(name)) lines += contractLines.slice(at, next)
    else if (name !== 'fn-intent') outer.push(name, value)
  }
  const trigger = { url, method, prefix, fields }
  return lines + triggerLines(trigger, outer.length === 0 ? undefined : outer, escaped)
}

/** A handler's response headers in the contract, in which the rest of fnd handles every response. */
export function handlerHeadersInContract(headers: readonly string[], fdk: FdkInfo): string[] {
  const all = [statusHeader, '200', 'fn-fdk-version', fdk.version, 'fn-fdk-runtime', fdk.runtime]
  const cookiesAt: number[] = []
  for (let at = 0; at < headers.length; at += 2) {
    const name = headers[at] ?? ''
    const value = headers[at + 1] ?? ''
    const lower = name.toLowerCase()
    if (lower === 'set-cookie') cookiesAt.push(all.length)
    if (lower === statusHeader) all[1] = value
    else all.push(keepsName(lower) ? name : callerPrefix + lower, value)
  }
  // Callers by id get one cookie under the contract's name, and several under their own.
  const [only] = cookiesAt
  if (only !== undefined && cookiesAt.length === 1) all[only] = `${callerPrefix}set-cookie`
  return all
}

function keepsName(lower: string): boolean {
  if (lower === 'content-type' || lower === 'set-cookie') return true
  return serverHeaders.has(lower) || lower.startsWith(escapePrefix)
}

export class RuntimeClient extends Client {
  readonly takesWebSockets = true
  readonly #fdk: FdkInfo

  constructor(target: ListenTarget, limits: ExchangeLimits, fdk: FdkInfo) {
    super(target, limits)
    this.#fdk = fdk
  }

  override exchange(head: string, request: OutgoingBody, sink: ExchangeSink): Exchange {
    return super.exchange(runtimeHead(head, request.frames !== undefined), request, sink)
  }

  exchangeTrigger(
    fndHeaders: string,
    trigger: TriggerRequest,
    request: OutgoingBody,
    sink: ExchangeSink,
  ): Exchange {
    return super.exchange(triggerHead(fndHeaders, trigger), request, sink)
  }

  override inContract(head: ParsedResponseHead): ParsedResponseHead {
    // Only the server's own acceptance of a handshake has this status.
    if (head.status === 101) return serverHeadInContract(head)
    if (head.status !== 200) return head
    return { ...head, headers: handlerHeadersInContract(head.headers, this.#fdk) }
  }
}
