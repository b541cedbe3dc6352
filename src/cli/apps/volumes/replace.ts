/** `fnd volumes replace` */

import { CliError } from '../../../base/cli-error.ts'
import { shellWord } from '../../../base/shell-word.ts'
import { stoppedSetting } from '../../../model/services/stopped.ts'
import { confirmLoss } from '../../consent/confirm.ts'
import { findExisting } from '../../objects.ts'
import type { Session } from '../../session.ts'
import { requireShared } from './find.ts'
import { prepareVolumeCheck } from './users.ts'

export async function replaceMember(
  session: Session,
  name: string,
  { yes }: { readonly yes?: boolean },
): Promise<void> {
  const { client, terminal } = session
  const { volume, names } = await requireShared(session, name)
  if (volume.replica_group === undefined) {
    const message = `${name} is in no replica group, so nothing would fill an empty volume`
    throw new CliError('failed', message, { hint: 'see: fnd volumes move --help' })
  }
  if (!yes) {
    terminal.note(`${name} starts again without its files, and must copy the other members.`)
    await confirmLoss(terminal, 'replacing a member', name)
  }
  const checkApp = await prepareVolumeCheck(session, [volume], 'stored')
  const result = await client.request('POST /fnd/v1/volumes/:app/:fn/replace', names)
  const { fn } = await findExisting(client, { app: names.app, name: names.fn })
  const next =
    fn?.annotations?.[stoppedSetting] === undefined
      ? 'fnd status shows when it is up'
      : `start it with: fnd start ${shellWord(name)}`
  await session.print(
    { function: volume.function, ...result },
    () => `${name} has an empty volume on ${result.node_name} (node ${result.node}); ${next}`,
  )
  await checkApp()
}
