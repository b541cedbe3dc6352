/** Keeps a `ServiceLimit` for each web service on this node, and sends its probes. */

import { contain, unitOfRoute } from '../../base/faults.ts'
import type { FnSpec, Instance } from '../../exec/driver.ts'
import type { FnLoad } from '../../exec/pool/fleet.ts'
import { policyOf } from '../../model/queue/retry-policy.ts'
import type { FnRoute } from '../../store/state/state.ts'
import { ServiceLimit } from './service-limit.ts'

export interface ServiceLimitsDeps {
  readonly specOf: (route: FnRoute) => FnSpec
  readonly nextInstanceOf: (spec: FnSpec) => Instance | undefined
}

/** The queued calls of a service that were admitted, and those of them that have no slot yet. */
interface Counts {
  readonly admitted: number
  readonly pending: number
}

const probeMsMax = 60_000

export class ServiceLimits {
  readonly #deps: ServiceLimitsDeps
  readonly #onProbed: () => void
  /** A change of the service makes a new route, and may have changed its number of workers. */
  readonly #limits = new WeakMap<FnRoute, ServiceLimit>()

  constructor(deps: ServiceLimitsDeps, onProbed: () => void) {
    this.#deps = deps
    this.#onProbed = onProbed
  }

  /** Undefined for a function, and for a service whose owner has said how much it can take. */
  of(route: FnRoute): ServiceLimit | undefined {
    if (!this.#deps.specOf(route).mayOverbook) return undefined
    if (policyOf(route.fn.annotations).hasOwnRunningMax) return undefined
    return this.#limits.getOrInsertComputed(route, () => new ServiceLimit())
  }

  mayAdmit(route: FnRoute, { admitted, pending }: Counts, load: FnLoad | undefined): boolean {
    const spec = this.#deps.specOf(route)
    const limit = this.of(route)
    // Until the code has arrived, it is not known whether it is a service.
    if (limit === undefined) return admitted === 0 || load !== undefined || spec.concurrency > 1
    if (pending > 0) return false
    const next = limit.next(admitted, (load?.running ?? 0) > admitted, performance.now())
    if (next !== 'probe') return next === 'admit'
    const instance = this.#deps.nextInstanceOf(spec)
    if (instance === undefined) return admitted === 0
    limit.probeSent(admitted, performance.now())
    contain(unitOfRoute('queued call', route), async () => {
      // An instance that cannot be probed is limited only by the times of its calls.
      const hasPassed = (await instance.responds?.(probeMsMax)) ?? true
      limit.probeEnded(hasPassed, performance.now())
      this.#onProbed()
    })
    return false
  }
}
