/** The policy of a stored function if it runs as a service, for callers that have no spec. */
import type { Fn } from '../../model/objects.ts'
import { holdsState } from '../../model/services/stateful.ts'
import { type Policy, type Purpose, policyOf } from '../policy.ts'

export function servicePolicyOf(fn: Pick<Fn, 'annotations'>, purpose: Purpose): Policy {
  return policyOf({ isService: true, holdsState: holdsState(fn) }, purpose)
}
