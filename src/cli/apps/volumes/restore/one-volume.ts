/** `fnd volumes restore` for one volume. */

import { restoredGroupText } from '../../../../model/services/replica-groups.ts'
import { appOfVolume } from '../../../../model/volumes/volume.ts'
import { takenText } from '../../../../volumes/messages/texts.ts'
import type { WireVolume, WireVolumeSnapshot } from '../../../../wire/volumes.ts'
import type { FndClient } from '../../../client.ts'
import { confirmLoss } from '../../../confirm.ts'
import type { Session } from '../../../session.ts'
import { type FoundVolume, requireShared } from '../find.ts'
import { prepareVolumeCheck } from '../users.ts'
import { requireSnapshot } from './plan.ts'

export async function restoreVolume(
  session: Session,
  name: string,
  snapshot: number,
  yes: boolean,
): Promise<void> {
  const { client, terminal } = session
  const { volume, names } = await requireShared(session, name)
  noteLaterNames(session, volume)
  warnOfGroup(session, volume)
  if (!yes) {
    const { items } = await client.request('GET /fnd/v1/volumes/:app/:fn/snapshots', names)
    terminal.note(goingBackText(name, requireSnapshot(name, items, snapshot)))
    terminal.note('A new snapshot saves the present files first.')
    await confirmLoss(terminal, 'a restore', name)
  }
  const checkApp = await prepareVolumeCheck(session, [volume], 'running')
  const previous = (await restoreSnapshot(client, names, snapshot))?.number
  const undo = previous === undefined ? '' : `; snapshot ${previous} has the files from before`
  const text = `restored snapshot ${snapshot} of ${name}${undo}`
  // The way back matters most if the app does not work with the restored files.
  await checkApp().catch(error => {
    terminal.note(text)
    throw error
  })
  await session.print({ restored: snapshot, previous }, () => text)
}

/** Returns the snapshot that has the files from before. */
export async function restoreSnapshot(
  client: FndClient,
  names: FoundVolume['names'],
  snapshot: number,
): Promise<WireVolumeSnapshot | undefined> {
  await client.request('POST /fnd/v1/volumes/:app/:fn/restore', { ...names, body: { snapshot } })
  const { items } = await client.request('GET /fnd/v1/volumes/:app/:fn/snapshots', names)
  // A restore adds two snapshots of one instant, or only one if the volume had no directory.
  const [saved, restored] = items.filter(({ reason }) => reason === 'restore').slice(-2)
  return saved?.created_at === restored?.created_at ? saved : undefined
}

export function noteLaterNames(session: Session, { paths }: WireVolume): void {
  if (paths.length > 1 && paths.some(one => one.mounts !== undefined))
    session.noteOnce(
      'note: a named volume that was added or merged in after the snapshot is emptied',
    )
}

export function warnOfGroup(
  session: Session,
  { function: name, replica_group: group }: WireVolume,
): void {
  if (group !== undefined)
    session.noteOnce(`warning: ${restoredGroupText(appOfVolume(name), group)}`)
}

export function goingBackText(name: string, snapshot: WireVolumeSnapshot): string {
  const age = takenText(snapshot, Date.now())
  return `All files of ${name} go back to snapshot ${snapshot.number}, taken ${age}.`
}
