/** Asks before calls are cancelled or dropped, unless the command would affect none. */
import type { FilterQuery } from '../../wire/calls.ts'
import { requireConsent } from '../consent/confirm.ts'
import type { Session } from '../session.ts'

const verbs = {
  cancel: {
    action: 'cancelling calls',
    effect: 'cancels',
    states: ['waiting', 'delayed', 'running'],
    defaultState: 'unfinished',
  },
  drop: {
    action: 'dropping calls',
    effect: 'deletes',
    states: ['done', 'failed', 'cancelled'],
    defaultState: 'failed',
  },
}
type Verb = keyof typeof verbs

/** Throws `CliError` without consent. */
export async function confirmLossOfCall(session: Session, verb: Verb, id: string): Promise<void> {
  if (session.flags.yes) return
  const { action, effect, states } = verbs[verb]
  const { state } = await session.client.request('GET /fnd/v1/calls/:call_id', { call_id: id })
  if (!states.includes(state)) return
  const loss = `This ${effect} the ${state} call ${id}.`
  await requireConsent(session, { loss, action, word: verb })
}

/** `path` names the function of the filter, if it has one. Throws `CliError` without consent. */
export async function confirmLossOfCalls(
  session: Session,
  verb: Verb,
  filter: FilterQuery,
  path: string | undefined,
): Promise<void> {
  if (session.flags.yes) return
  const { action, effect, states, defaultState } = verbs[verb]
  const state = filter.state ?? defaultState
  if (!(await hasCall(session, { ...filter, state }, states))) return
  const withKey = filter.key === undefined ? '' : ` with the key ${filter.key}`
  const loss = `This ${effect} the ${state} calls of ${path ?? 'all functions'}${withKey}.`
  await requireConsent(session, { loss, action, word: verb })
}

/** A filtered page may be empty although later ones are not. */
async function hasCall(
  { client }: Session,
  filter: FilterQuery,
  states: readonly string[],
): Promise<boolean> {
  let cursor: string | undefined
  do {
    const page = await client.request('GET /fnd/v1/calls', { query: { ...filter, cursor } })
    if (page.items.some(({ state }) => states.includes(state))) return true
    cursor = page.next_cursor
  } while (cursor)
  return false
}
