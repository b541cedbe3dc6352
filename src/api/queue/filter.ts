/** Parses the query parameters that select calls. Pure. */
import { invalidField } from '../../gateway/queued/options.ts'
import { finishedStates, type ShownState, unfinishedStates } from '../../model/queue/call-states.ts'
import type { CallFilter } from '../../queue/call-filter.ts'
import type { ChangeType } from '../../queue/calls.ts'
import { type FilterQuery, stateList, stateNames } from '../../wire/calls.ts'

export function filterFrom({ fn_id, state = 'all', key }: FilterQuery): CallFilter {
  if (key === '') throw invalidField('key', 'must not be empty')
  return { fnIds: fnIdsFrom(fn_id), states: state === 'all' ? undefined : statesFrom(state), key }
}

/** Without a state, a cancel applies to unfinished calls, and the other changes to failed ones. */
export function changeFilterFrom(type: ChangeType, query: FilterQuery) {
  const isCancel = type === 'cancel'
  const states = statesFrom(query.state ?? (isCancel ? 'unfinished' : 'failed'))
  const possible: readonly ShownState[] = isCancel ? unfinishedStates : finishedStates
  if (states.every(state => possible.includes(state))) return { ...filterFrom(query), states }
  throw invalidField('state', `must be among ${possible.join(', ')} to ${type} calls`)
}

/** The filter of whichever change its states allow. */
export function countFilterFrom(query: FilterQuery): ReturnType<typeof changeFilterFrom> {
  const [first] = statesFrom(query.state ?? 'failed')
  return changeFilterFrom(unfinishedStates.some(one => one === first) ? 'cancel' : 'drop', query)
}

function statesFrom(text: string): ShownState[] {
  return text.split(',').flatMap(name => {
    const states = stateNames.get(name.trim())
    if (states !== undefined) return states
    throw invalidField('state', `must be among ${stateList}`)
  })
}

/** A function may have been deleted, and still have calls. */
function fnIdsFrom(text: string | undefined): string[] | undefined {
  if (text === undefined) return undefined
  if (/^\w{26}(,\w{26})*$/.test(text)) return [...new Set(text.split(','))]
  throw invalidField('fn_id', 'must be the id of a function, or several with commas')
}
