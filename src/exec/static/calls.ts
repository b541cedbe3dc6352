/** Runs the calls of static sites. They need no slot, and are observed like any other call. */

import { FndError } from '../../base/errors.ts'
import { reportFault } from '../../base/faults.ts'
import type { Clock } from '../../base/time/clock.ts'
import type { FnResponse } from '../../http/client/exchange.ts'
import { parseContractLines } from '../../http/trigger-request.ts'
import { type ActiveCall, instanceHeader } from '../calls/active-call.ts'
import { ownStatusOf } from '../calls/call-error.ts'
import type { CallObserver } from '../observers.ts'
import type { SiteDeps, Sites } from './sites.ts'
import type { SiteSpec } from './spec.ts'

export class SiteCalls {
  readonly #deps: SiteDeps
  readonly #clock: Pick<Clock, 'monotonicMs'>
  #sites: Promise<Sites> | undefined

  constructor(deps: SiteDeps, clock: Pick<Clock, 'monotonicMs'>) {
    this.#deps = deps
    this.#clock = clock
  }

  run(call: ActiveCall, site: SiteSpec, observer: CallObserver): void {
    const start = () => void this.#run(call, site, observer).catch(cause => asError(cause, call))
    if (call.request.confirm === undefined) start()
    else call.request.confirm(start)
  }

  async #run(call: ActiveCall, site: SiteSpec, observer: CallObserver): Promise<void> {
    const { request } = call
    let response: FnResponse
    try {
      if (request.tryStart?.(call) === false) throw new FndError('call-moved')
      this.#sites ??= import('./sites.ts').then(({ Sites }) => new Sites(this.#deps))
      const trigger = request.trigger ?? parseContractLines(request.headers).trigger
      response = await (await this.#sites).respond(site, trigger)
    } catch (cause) {
      const error = asError(cause, call)
      call.respondedMs = this.#clock.monotonicMs()
      observer.refused(call, error.code)
      return request.onFailure(call, error)
    }
    call.run(call.arrivedMs, 0, 0)
    observer.placed(call)
    call.status = ownStatusOf(response.headers)
    call.respondedMs = this.#clock.monotonicMs()
    call.finish(call.respondedMs)
    observer.released(call, 200)
    if (request.pin === undefined) return request.onResponse(call, response)
    // The cookie that keeps a visitor on one version names an instance.
    request.onResponse(call, {
      ...response,
      headers: [...response.headers, instanceHeader, 'none'],
    })
  }
}

/** Returns an `FndError` as it is. Any other error is reported as a bug and becomes `internal`. */
function asError(cause: unknown, { spec }: ActiveCall): FndError {
  if (cause instanceof FndError) return cause
  reportFault(cause, { operation: 'call', app: spec.appName, fn: spec.fnName })
  return new FndError('internal', { cause })
}
