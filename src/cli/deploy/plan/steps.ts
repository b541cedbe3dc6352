/**
 * Splits a deploy into steps, of which each must succeed before the next is stored. Within a step,
 * the nodes keep the start order. A function is in the latest step that its clients allow, because
 * a proxy may refuse to start until the names of its siblings exist. Pure.
 */
import {
  clientsFirst,
  dependenciesOf,
  isBackEnd,
  type OrderedFn,
  roleOf,
  serverGraphOf,
} from '../../../model/services/order.ts'

export interface StepFn extends OrderedFn {
  readonly isNew: boolean
  readonly hasRelease: boolean
}

export interface Steps<F> {
  /** The steps before the last one, which has all other functions. */
  readonly early: readonly F[][]
  /** New services of later steps, which an early one may use without saying so. */
  readonly ahead: readonly F[]
}

export function stepsOf<F extends StepFn>(fns: readonly F[]): Steps<F> {
  const graph = serverGraphOf(fns, 'start')
  /** How many steps follow that of a function. */
  const depths = new Map<F, number>()
  const depthOf = (fn: F): number => Math.max(depths.get(fn) ?? 0, Number(roleOf(fn) === 'tcp'))
  for (const fn of clientsFirst(graph).flat())
    for (const server of graph.get(fn) ?? [])
      depths.set(server, Math.max(depthOf(server), depthOf(fn) + Number(needsOwnStep(server, fn))))
  const length = Math.max(0, ...fns.map(depthOf))
  const mayGoAhead = (fn: F): boolean =>
    fn.isNew && !fn.hasRelease && roleOf(fn) === 'any-port' && isBackEnd(fn)
  return {
    early: Array.from({ length }, (_, at) => fns.filter(fn => depthOf(fn) === length - at)),
    ahead: fns.filter(fn => mayGoAhead(fn) && depthOf(fn) < length && !graph.get(fn)?.length),
  }
}

function needsOwnStep(server: StepFn, client: StepFn): boolean {
  // Such a service runs at the end of its step.
  if (roleOf(server) === 'run-once') return true
  if (roleOf(client) === 'run-once') return false
  // Release commands and trial starts come before their step is stored.
  if (client.hasRelease || roleOf(client) !== 'any-port') return true
  // If the server's new version fails, the client's old one goes on serving.
  return !client.isNew && dependenciesOf(client).includes(server.name)
}
