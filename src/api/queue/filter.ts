/** Parses the query parameters that select calls. Pure. */
import { t } from 'elysia'
import { invalidField } from '../../gateway/queued/options.ts'
import {
  type CallFilter,
  finishedStates,
  type ShownState,
  unfinishedStates,
} from '../../queue/call-filter.ts'
import type { ChangeType } from '../../queue/calls.ts'

const allStates: readonly ShownState[] = [...unfinishedStates, ...finishedStates]
const stateNames = new Map<string, readonly ShownState[]>([
  ...allStates.map(state => [state, [state]] as const),
  ['unfinished', unfinishedStates],
  ['all', allStates],
])
const stateList = [...stateNames.keys()].join(', ')

export const optional = (description: string) => t.Optional(t.String({ description }))

export const filterQuery = {
  fn_id: optional('Only calls of these functions, separated by commas'),
  state: optional(`Only calls in these states, separated by commas: ${stateList}`),
  key: optional('Only calls with this `Fnd-Key`'),
}

export type FilterQuery = { readonly [Name in keyof typeof filterQuery]?: string | undefined }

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
