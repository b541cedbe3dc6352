/** Stops and starts several functions. Clients need their servers until they have finished. */
import { type OrderedFn, stopGroupsOf } from '../model/services/order.ts'
import { switchFns } from './changes.ts'
import { checkServices } from './outcome/service-states.ts'
import type { Session } from './session.ts'

type Target = OrderedFn & { readonly id: string }

/**
 * The nodes hold back each start, but not for a server that is still stopped. Returns the ids to
 * pass to `checkServices`.
 */
export function startInOrder(
  session: Session,
  fns: readonly Target[],
  verb: 'start' | 'resume' = 'start',
): Promise<string[]> {
  return switchFns(
    session,
    verb,
    inStartOrder(fns).map(({ id }) => id),
  )
}

export function inStartOrder<F extends OrderedFn>(fns: readonly F[]): F[] {
  return stopGroupsOf(fns).reverse().flat()
}

/** A group that does not stop fails the command, but the later ones are stopped all the same. */
export function stopInOrder(session: Session, fns: readonly Target[]): Promise<void> {
  return stopGroups(session, idsByGroup(fns))
}

function idsByGroup(fns: readonly Target[]): string[][] {
  return stopGroupsOf(fns).map(group => group.map(({ id }) => id))
}

async function stopGroups(session: Session, [fnIds, ...later]: readonly string[][]): Promise<void> {
  if (fnIds === undefined) return
  const stopped = await switchFns(session, 'stop', fnIds)
  try {
    await checkServices(session, stopped, 'stopped')
  } finally {
    await stopGroups(session, later)
  }
}
