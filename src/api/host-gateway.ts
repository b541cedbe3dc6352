/** ANY http://<host of its own>/: the same triggers, under a name that belongs to one of them. */

import { FndError } from '../errors.ts'
import type { HttpRequest } from '../http/server/request.ts'
import type { FnRoute } from '../store/state/state.ts'
import { answerCall, type CallPlan, type CallRoute } from './answer.ts'
import type { Direct } from './direct.ts'
import { answer, planOf } from './gateway.ts'
import type { InvokeParts } from './invoke.ts'
import { pathOf } from './url.ts'

/** The `Location` of a queued call works under the host name that the call came to. */
const callAddress = /^\w+:\/\/[^/]+\/fnd\/v1\/calls\/\w{26}\./

/** All other paths of such a host belong to functions; fnd's own are at its other names. */
export function directHost(parts: InvokeParts): Direct {
  const counter = parts.counterOf('any', '/t/:app/*source')
  return request => {
    if (!parts.routes.hasHosts) return undefined
    const name = hostOf(request.url)
    if (!parts.routes.isHost(name) || callAddress.test(request.url)) return undefined
    return answerCall(callRoute, parts, counter, request, name)
  }
}

function hostOf(url: string): string {
  const [, name = ''] = /^https?:\/\/([^/:?#]+)/i.exec(url) ?? []
  return name.toLowerCase().replace(/\.$/, '')
}

function plan(parts: InvokeParts, request: HttpRequest, name: string): CallPlan<FnRoute> {
  const { url } = request
  const found = parts.routes.fnByHost(name, request.method, pathOf(url))
  if (found === undefined) throw new FndError('trigger-not-found')
  return planOf(parts, request, found, '')
}

const callRoute: CallRoute<FnRoute, InvokeParts> = { plan, answer }
