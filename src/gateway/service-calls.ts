/** Calls that the instances of an app make to one of its services by name, as to `http://web`. */
import { FndError } from '../base/errors.ts'
import { clientAddress, type HttpRequest, noteCallee } from '../http/server/request.ts'
import type { Handler } from '../http/server/response.ts'
import type { FnRoute } from '../store/state/state.ts'
import { handleCall, type Planned } from './call-handler.ts'
import type { GatewayDeps } from './deps.ts'
import { Callers } from './forwarded.ts'
import { planAdmittedCall, respondToTrigger } from './triggers.ts'

/**
 * The handler checks no credential, so only the app's own instances may be able to reach its port.
 */
export function serviceHandler(
  gateway: GatewayDeps,
  findService: () => FnRoute | undefined,
): Handler {
  // Neither the TLS of the main port nor its proxies are in front of this one.
  const callers = new Callers(
    { isProxy: undefined, proxyHeaders: [], publicUrl: '', isSibling: true },
    clientAddress,
  )
  const counter = gateway.counterOf('any', '/t/:app/*source')
  const plan = ({ rateLimits, tokens }: GatewayDeps, request: HttpRequest): Planned<FnRoute> => {
    const route = findService()
    if (route === undefined) throw new FndError('fn-not-found')
    noteCallee(request, route)
    rateLimits.take(route, request, undefined)
    return planAdmittedCall({ callers, tokens }, request, { route, prefix: '', parameters: '' }, '')
  }
  const callRoute = { plan, respond: respondToTrigger }
  return request => handleCall(callRoute, gateway, counter, request, '')
}
