/**
 * Session affinity: sends a client's requests to the instance that has its state. A socket.io
 * session is recognised by the `sid` in its URL, and a visitor of a sticky function by a cookie.
 */
import {
  type CallRequest,
  type FinishedCall,
  instanceHeader,
  type Pin,
} from '../exec/calls/active-call.ts'
import type { FnResponse } from '../http/client/exchange.ts'
import { contractLines, type TriggerRequest } from '../http/trigger-request.ts'
import { stickySetting } from '../model/settings/settings.ts'
import type { VersionRoutes } from '../store/state/routing/version-routes.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { Invoker } from './call-handler.ts'
import type { InstanceAddress, Sessions } from './sessions.ts'

export interface AffinityDeps {
  readonly invoker: Invoker<FnRoute>
  readonly versions: Pick<VersionRoutes, 'choose' | 'chooseAgain'>
  readonly sessions: Pick<Sessions, 'add' | 'get' | 'find'>
  readonly nodeOf: (call: FinishedCall) => number
}

/** A handshake's `sid` is among its first bytes. In JSONP, the quotes are escaped. */
const sidInHandshake = /"sid\\?":\s*\\?"([^"\\]{1,64})/
const handshakeBytesMax = 1024
const unassigned: InstanceAddress = { node: 0, instance: '' }

export class Affinity implements Invoker<FnRoute> {
  readonly #deps: AffinityDeps

  constructor(deps: AffinityDeps) {
    this.#deps = deps
  }

  call(route: FnRoute, request: CallRequest): void {
    const { invoker, versions } = this.#deps
    const { trigger } = request
    const mayPin = trigger !== undefined && (trigger.url.includes('EIO=') || isSticky(route))
    if (!mayPin) return invoker.call(versions.choose(route), request)
    const query = new URLSearchParams(/\?(.*)/.exec(trigger.url)?.[1])
    const sid = query.has('EIO') ? query.get('sid') : null
    if (sid !== null) return void this.#continueSession(route, request, sid)
    const isHandshake = query.has('EIO') && query.get('transport') === 'polling'
    this.#visit(route, request, trigger, isHandshake)
  }

  /** Any instance can refuse a session that no node knows. */
  async #continueSession(route: FnRoute, request: CallRequest, sid: string): Promise<void> {
    const { invoker, sessions } = this.#deps
    const key = `${route.fn.id} ${sid.slice(0, 64)}`
    const address = sessions.get(key) ?? (await sessions.find(key))
    invoker.call(route, address ? pinned(request, { ...address, kind: 'session' }) : request)
  }

  #visit(route: FnRoute, request: CallRequest, trigger: TriggerRequest, isHandshake: boolean) {
    const { invoker, versions, sessions, nodeOf } = this.#deps
    const name = `fnd-sticky-${route.fn.id}`
    const before = isSticky(route) ? cookieOf(trigger, name) : undefined
    const [, version, node, instance = ''] = /^(\d+)\.(\d+)\.(\w{1,64})$/.exec(before ?? '') ?? []
    const chosen = version ? versions.chooseAgain(route, Number(version)) : versions.choose(route)
    const known = version ? { node: Number(node), instance } : unassigned
    const pin: Pin = { ...known, kind: isHandshake ? 'open' : 'visit' }
    const onResponse: CallRequest['onResponse'] = (call, given) => {
      const [last, instance = ''] = given.headers.slice(-2)
      if (last !== instanceHeader) return request.onResponse(call, given)
      const address = { node: nodeOf(call), instance }
      const cookie = `${/@v(\d+)/.exec(chosen.id ?? '')?.[1] ?? 0}.${address.node}.${instance}`
      let response = given
      if (isSticky(route) && cookie !== before) {
        const secure = trigger.url.startsWith('https:') ? '; Secure' : ''
        const line = `${name}=${cookie}; Path=/; HttpOnly; SameSite=Lax${secure}`
        response = { ...given, headers: [...given.headers, 'fn-http-h-set-cookie', line] }
      }
      const onSid = (sid: string) => sessions.add(`${route.fn.id} ${sid}`, address)
      request.onResponse(call, isHandshake ? withSidReported(response, onSid) : response)
    }
    const readable = isHandshake ? withoutCompression(trigger) : {}
    invoker.call(chosen, { ...pinned(request, pin), ...readable, onResponse })
  }
}

function isSticky({ fn }: FnRoute): boolean {
  return fn.annotations[stickySetting] === 'true'
}

function pinned(request: CallRequest, pin: Pin): CallRequest {
  const { headers, trigger, body, length, caller } = request
  return {
    headers,
    trigger,
    body,
    length,
    caller,
    pin,
    onResponse: (call, response) => request.onResponse(call, response),
    onFailure: (call, error) => request.onFailure(call, error),
  }
}

function cookieOf({ fields }: TriggerRequest, name: string): string | undefined {
  const cookies = fields.filter((_, at) => at % 2 === 1 && fields[at - 1] === 'cookie').join(';')
  return new Bun.CookieMap(cookies).get(name) ?? undefined
}

function withoutCompression(given: TriggerRequest): Pick<CallRequest, 'trigger' | 'headers'> {
  const fields = given.fields.filter((_, at) => given.fields[at - (at % 2)] !== 'accept-encoding')
  const trigger = { ...given, fields }
  return { trigger, headers: contractLines(trigger) }
}

/** Calls `onSid` before the client can learn the id. */
function withSidReported(response: FnResponse, onSid: (sid: string) => void): FnResponse {
  let start = ''
  const read = (bytes: Uint8Array) => {
    if (start.length >= handshakeBytesMax) return
    start += Buffer.from(bytes.subarray(0, handshakeBytesMax)).toString('latin1')
    const sid = sidInHandshake.exec(start)?.[1]
    if (sid !== undefined) onSid(sid)
  }
  const { body } = response
  if (body instanceof Uint8Array) {
    read(body)
    return response
  }
  const tap = new TransformStream<Uint8Array, Uint8Array>({
    transform(chunk, controller) {
      read(chunk)
      controller.enqueue(chunk)
    },
  })
  return { ...response, body: body.pipeThrough(tap) }
}
