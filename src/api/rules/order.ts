/** Checks `depends-on` and `run-once`. */

import { FndError } from '../../base/errors.ts'
import type { Fn } from '../../model/objects.ts'
import {
  cycleErrorOf,
  dependenciesOf,
  dependencyErrorOf,
  type OrderedFn,
  roleOf,
} from '../../model/services/order.ts'
import { functionSettings } from '../../model/settings/function-settings.ts'
import { readSettings } from '../../model/settings/setting.ts'
import { restoringSetting } from '../../model/settings/settings.ts'
import { enforce, forWrittenFns, isRollback, type Rule } from './rule.ts'

/**
 * An unknown name only warns, so that services can be created and removed one by one, in any order.
 * The deploy of a project refuses it.
 */
export const declaredOrder: Rule = ({ after: app, fns }) => {
  // A restore writes the functions one by one.
  if (app === undefined || restoringSetting in app.app.annotations) return []
  const states = [...app.fns.values()]
  const all = states.map(({ wanted }) => wanted)
  const removed = fns.flatMap(({ before, after }) => (before && !after ? before.fn.name : []))
  return states.flatMap(state => {
    const names = dependenciesOf(state.wanted)
    if (names.length === 0) return []
    const change = fns.find(({ after }) => after?.fn.id === state.fn.id)
    const former = change?.before ? dependenciesOf(change.before.wanted) : []
    const isAdded = change !== undefined && names.some(name => !former.includes(name))
    if (!isAdded && !names.some(name => removed.includes(name))) return []
    const isRefused = isAdded && !isRollback(change)
    return [
      ...enforce(state, true, () => checkNames(state.wanted, all)),
      ...enforce(state, !isRefused, () => checkNoCycle(state.wanted, all)),
    ]
  })
}

/** `all` has the functions of its app. Throws `FndError`. */
export function checkNames(fn: OrderedFn, all: readonly Fn[]): void {
  const names = all.map(({ name }) => name)
  const error = dependencyErrorOf(fn, names)
  if (error !== undefined) throw refusal(error)
}

/** `all` has the functions of its app. Throws `FndError`. */
export function checkNoCycle(fn: Fn, all: readonly Fn[]): void {
  const error = cycleErrorOf(fn, all)
  if (error !== undefined) throw refusal(error)
}

export const runsOneCommand: Rule = forWrittenFns(change =>
  enforce(change.after, isRollback(change), () => {
    const { wanted: fn } = change.after
    if (roleOf(fn) !== 'run-once') return
    const { commands = {}, tcpPorts } = readSettings(functionSettings.service, fn.annotations)
    if (Object.keys(commands).join() === 'web' && tcpPorts === undefined) return
    throw refusal(
      `${fn.name} has run_once, so it runs only its start command and has no ports; ` +
        'move commands and tcp to another service',
    )
  }),
)

function refusal(message: string): FndError {
  return new FndError('invalid-field', { field: 'annotations', message })
}
