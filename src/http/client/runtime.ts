/** The client for handlers in fnd's own runtime; `runtime-protocol.ts` describes the exchange. */

import { escapePrefix, serverHeaders, statusHeader } from '../runtime-protocol.ts'
import { callerPrefix, type TriggerRequest } from '../trigger-request.ts'
import type { ParsedResponseHead } from '../wire.ts'
import { Client, type ListenTarget } from './client.ts'
import type { Exchange, ExchangeLimits, ExchangeSink, OutgoingBody } from './exchange.ts'
import { serverHeadInContract } from './plain.ts'
import { type RuntimeHead, runtimeHead, triggerHead } from './runtime-head.ts'

/** The values of `Fn-Fdk-Version` and `Fn-Fdk-Runtime`, such as `fnd/0.9.0` and `node/24.16.0`. */
export interface FdkInfo {
  readonly version: string
  readonly runtime: string
}

/** A handler's response headers in the contract, which is all that the rest of fnd handles. */
function handlerHeadersInContract(headers: readonly string[], fdk: FdkInfo): string[] {
  const all: string[] = []
  let status = '200'
  const cookiesAt: number[] = []
  for (let at = 0; at < headers.length; at += 2) {
    const name = headers[at] ?? ''
    const value = headers[at + 1] ?? ''
    const lower = name.toLowerCase()
    if (lower === 'set-cookie') cookiesAt.push(all.length)
    if (lower === statusHeader) status = value
    else all.push(keepsName(lower) ? name : callerPrefix + lower, value)
  }
  // Callers by id get one cookie under the contract's name, and several under their own.
  const [only] = cookiesAt
  if (only !== undefined && cookiesAt.length === 1) all[only] = `${callerPrefix}set-cookie`
  // The status is not first, because a first status of 101 marks an accepted WebSocket.
  return [
    ...all,
    'fn-fdk-version',
    fdk.version,
    'fn-fdk-runtime',
    fdk.runtime,
    statusHeader,
    status,
  ]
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
    return this.#send(runtimeHead(head, request), request, sink)
  }

  exchangeTrigger(
    fndHeaders: string,
    trigger: TriggerRequest,
    request: OutgoingBody,
    sink: ExchangeSink,
  ): Exchange {
    return this.#send(triggerHead(fndHeaders, trigger, request), request, sink)
  }

  #send({ text, method }: RuntimeHead, request: OutgoingBody, sink: ExchangeSink): Exchange {
    const { body, length, frames } = request
    return super.exchange(text, { body, length, frames, method }, sink)
  }

  override inContract(head: ParsedResponseHead): ParsedResponseHead {
    // Only the server's own acceptance of a handshake has this status.
    if (head.status === 101) return serverHeadInContract(head)
    if (head.status !== 200) return head
    return { ...head, headers: handlerHeadersInContract(head.headers, this.#fdk) }
  }
}
