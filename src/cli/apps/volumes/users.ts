/** The services that a command interrupts because they mount its volume. */

import { stopGroupsOf } from '../../../model/services/order.ts'
import { stoppedSetting } from '../../../model/services/stopped.ts'
import { appOfVolume } from '../../../model/volumes/volume.ts'
import { usersOf } from '../../../volumes/messages/sharing-texts.ts'
import type { WireVolume } from '../../../wire/volumes.ts'
import { prepareAppCheckByName } from '../../checks/app-check.ts'
import { requireFn } from '../../objects.ts'
import { showStartsDuring } from '../../outcome/waiting-starts.ts'
import type { Session } from '../../session.ts'

/** Returns their ids, in the order in which they stop. */
export async function findRunningUsers({ client }: Session, volume: WireVolume): Promise<string[]> {
  const fns = await Promise.all(usersOf(volume).map(async one => (await requireFn(client, one)).fn))
  const running = fns.filter(({ annotations }) => annotations?.[stoppedSetting] === undefined)
  return stopGroupsOf(running).flatMap(group => group.map(({ id }) => id))
}

/**
 * Call this before a command that restarts the users of these volumes, and its result afterwards.
 * With `stored`, a service that was broken before causes only a warning.
 */
export async function prepareVolumeCheck(
  session: Session,
  volumes: readonly WireVolume[],
  expectation: 'running' | 'stored',
): Promise<() => Promise<void>> {
  const checks: (() => Promise<void>)[] = []
  for (const [app, own] of Map.groupBy(volumes, one => appOfVolume(one.function))) {
    const used = own.filter(({ state }) => state !== 'unused')
    if (used.length === 0) continue
    // A member of a replica group may take long to catch up, and counts only if its group is down.
    const awaited = used.filter(one => one.replica_group === undefined)
    const ids = (await Promise.all(awaited.map(one => findRunningUsers(session, one)))).flat()
    const checkApp = await prepareAppCheckByName(session, app)
    checks.push(() =>
      showStartsDuring(session, app, checkApp(ids, expectation, { warnsOfErrors: true })),
    )
  }
  return async () => {
    for (const check of checks) await check()
  }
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
    { isRestart: true },
  )
}
