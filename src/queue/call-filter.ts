/** Selects queued calls by function, state and key. */
import type { ShownState } from '../model/queue/call-states.ts'
import type { CallRow } from '../store/queue/rows.ts'
import { digest } from './envelope.ts'

export interface CallFilter {
  /** Undefined: all functions. */
  readonly fnIds: readonly string[] | undefined
  /** Undefined: all states. */
  readonly states?: readonly ShownState[] | undefined
  /** The `Fnd-Key` of the calls. */
  readonly key?: string | undefined
  readonly accepts?: (row: CallRow) => boolean
}

/** The smallest index that holds all matching calls. */
export function indexFor({ states }: CallFilter): 'all' | 'failed' {
  return states?.every(state => state === 'failed') ? 'failed' : 'all'
}

/** Whether the filter tells running calls from waiting ones, which their rows do not. */
export function needsNodes({ states }: CallFilter): boolean {
  return states?.includes('running') !== states?.includes('waiting')
}

/** Returns a test for the rows that may match; undefined if all rows of the index do. */
export function rowTestOf(filter: CallFilter, nowMs: number): CallFilter['accepts'] {
  const { key, accepts } = filter
  const states = indexFor(filter) === 'failed' ? undefined : filter.states
  if (states === undefined && key === undefined) return accepts
  // A header arrives as Latin-1, and a line of a batch as UTF-8.
  const digests = key && [key, Buffer.from(key).toString('latin1')].map(one => digest(one))
  return row =>
    (!digests || digests.includes(row.orderKey)) &&
    (states === undefined || statesOf(row, nowMs).some(state => states.includes(state))) &&
    accepts?.(row) !== false
}

function statesOf({ state, dueMs }: CallRow, nowMs: number): readonly ShownState[] {
  if (state !== 'waiting' && state !== 'held') return [state]
  if (dueMs > nowMs) return ['delayed']
  return state === 'held' ? ['waiting'] : ['waiting', 'running']
}
