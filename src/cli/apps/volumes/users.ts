/** The services that a command interrupts because they mount its volume. */

import { stopGroupsOf } from '../../../model/services/order.ts'
import { stoppedSetting } from '../../../model/services/stopped.ts'
import { usersOf } from '../../../volumes/messages/sharing-texts.ts'
import type { WireVolume } from '../../../wire/volumes.ts'
import { requireFn } from '../../objects.ts'
import type { Session } from '../../session.ts'

/** Returns their ids, in the order in which they stop. */
export async function findRunningUsers({ client }: Session, volume: WireVolume): Promise<string[]> {
  const fns = await Promise.all(usersOf(volume).map(async one => (await requireFn(client, one)).fn))
  const running = fns.filter(({ annotations }) => annotations?.[stoppedSetting] === undefined)
  return stopGroupsOf(running).flatMap(group => group.map(({ id }) => id))
}

/** Asks about files outside the volume before an upload, which cannot be sent a second time. */
export async function confirmDiscards(
  { client, discards }: Session,
  volume: WireVolume,
): Promise<void> {
  if (!discards.asks || volume.state === 'unused') return
  const users = await Promise.all(usersOf(volume).map(user => requireFn(client, user)))
  await discards.confirmAhead(
    client,
    users.map(({ fn }) => fn.id),
  )
}
