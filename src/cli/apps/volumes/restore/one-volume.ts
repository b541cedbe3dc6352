/** `fnd volumes restore` for one volume. */

import { restoredGroupText } from '../../../../model/services/replica-groups.ts'
import { appOfVolume } from '../../../../model/volumes/volume.ts'
import { takenText } from '../../../../volumes/messages/texts.ts'
import type { WireVolume, WireVolumeSnapshot } from '../../../../wire/volumes.ts'
import type { FndClient } from '../../../client.ts'
import { confirmLoss } from '../../../consent/confirm.ts'
import type { Session } from '../../../session.ts'
import { type FoundVolume, requireShared } from '../find.ts'
import { prepareVolumeCheck } from '../users.ts'
import { parseRestoreTime, requireSnapshotAt, zoneNoteOf } from './at-time.ts'
import { requireSnapshot } from './plan.ts'

/** `wanted` is the number of a snapshot, or the text of `--at`. */
export async function restoreVolume(
  session: Session,
  name: string,
  wanted: number | string,
  yes: boolean,
): Promise<void> {
  const { client, terminal } = session
  const choose = chooserOf(session, name, wanted)
  const { volume, names } = await requireShared(session, name)
  noteLaterNames(session, volume)
  warnOfGroup(session, volume)
  const { items } = await client.request('GET /fnd/v1/volumes/:app/:fn/snapshots', names)
  const chosen = choose(items)
  const { number, created_at } = chosen
  const instant = typeof wanted === 'string' ? `, which shows ${created_at}` : ''
  if (!yes) {
    terminal.note(goingBackText(name, chosen))
    if (instant) terminal.note(`It shows the files as they were at ${created_at}.`)
    terminal.note('A new snapshot saves the present files first.')
    await confirmLoss(terminal, 'a restore', name)
  }
  const checkApp = await prepareVolumeCheck(session, [volume], 'running')
  const previous = (await restoreSnapshot(client, names, number))?.number
  const undo = previous === undefined ? '' : `; snapshot ${previous} has the files from before`
  const text = `restored snapshot ${number} of ${name}${instant}${undo}`
  // The way back matters most if the app does not work with the restored files.
  await checkApp().catch(error => {
    terminal.note(text)
    throw error
  })
  await session.print({ restored: number, previous, ...(instant && { created_at }) }, () => text)
}

/** Checks a time before any request is sent. */
function chooserOf(
  session: Session,
  name: string,
  wanted: number | string,
): (snapshots: readonly WireVolumeSnapshot[]) => WireVolumeSnapshot {
  if (typeof wanted === 'number') return snapshots => requireSnapshot(name, snapshots, wanted)
  const note = zoneNoteOf(wanted, -new Date().getTimezoneOffset())
  if (note !== undefined) session.noteOnce(note)
  const atMs = parseRestoreTime(wanted, Date.now())
  return snapshots => requireSnapshotAt(name, snapshots, atMs)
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
