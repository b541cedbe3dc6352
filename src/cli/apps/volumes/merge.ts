/** `fnd volumes merge` */

import { CliError } from '../../../base/cli-error.ts'
import { shellWord } from '../../../base/shell-word.ts'
import { usersOf } from '../../../volumes/messages/sharing-texts.ts'
import { switchFns } from '../../changes.ts'
import { confirmLoss } from '../../consent/confirm.ts'
import { checkServices } from '../../outcome/service-states.ts'
import type { Session } from '../../session.ts'
import { requireVolume } from './find.ts'
import { findRunningUsers, prepareVolumeCheck } from './users.ts'

export async function mergeVolumes(
  session: Session,
  source: string,
  target: string,
  { yes }: { readonly yes?: boolean },
): Promise<void> {
  const { client, terminal } = session
  const from = await requireVolume(session, source)
  const into = await requireVolume(session, target)
  const [name, joined] = [from.volume.function, into.volume.function]
  if (from.names.app !== into.names.app || name === joined)
    throw new CliError('usage', 'name two different volumes of one app, as fnd volumes lists them')
  const users = usersOf(from.volume)
  if (!yes) {
    terminal.note(`The files of ${name} move into ${joined}, and its snapshots are deleted.`)
    if (users.length > 0) terminal.note(`This stops ${users.join(' and ')} meanwhile.`)
    await confirmLoss(terminal, 'a merge', source)
  }
  const ids = await findRunningUsers(session, from.volume)
  const checkApp = await prepareVolumeCheck(session, [from.volume, into.volume], 'running')
  using _ = terminal.interrupts.explain(
    () => `services may be left stopped; start them with: fnd start ${shellWord(from.names.app)}`,
  )
  try {
    await checkServices(session, await switchFns(session, 'stop', ids), 'stopped')
    const body = { into: into.names.fn }
    await client.request('POST /fnd/v1/volumes/:app/:fn/merge', { ...from.names, body })
  } finally {
    await switchFns(session, 'resume', ids.toReversed())
  }
  await checkApp()
  await session.print({ merged: name, into: joined }, () => `merged ${name} into ${joined}`)
}
