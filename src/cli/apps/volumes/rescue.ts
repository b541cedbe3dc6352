/** `fnd volumes rescue` */

import { join } from 'node:path'
import { CliError } from '../../../base/cli-error.ts'
import { shellWord } from '../../../base/shell-word.ts'
import { streamOf } from '../../../base/streams/adapters.ts'
import { describeUndo } from '../../../volumes/copying/outcome.ts'
import { switchFns } from '../../changes.ts'
import { confirmLoss } from '../../consent/confirm.ts'
import type { Session } from '../../session.ts'
import { type FoundVolume, listVolumes, requireShared } from './find.ts'
import { LocalSource } from './local-source.ts'
import { findRescueSource } from './rescue-source.ts'
import { confirmDiscards, findRunningUsers, prepareVolumeCheck } from './users.ts'

export interface RescueOptions {
  readonly force?: boolean
  readonly yes?: boolean
}

export async function rescueVolume(
  session: Session,
  name: string,
  given: string,
  { force = false, yes = false }: RescueOptions,
): Promise<void> {
  const { client, terminal } = session
  const found = await requireShared(session, name)
  const { volume, names } = found
  const all = await listVolumes(client)
  const { dir, isCurrent, missing } = findRescueSource(given, volume, all, force)
  if (volume.state === 'unavailable' && !isCurrent) {
    throw new CliError('failed', `${name} is unavailable, and its home may have newer files`, {
      hint: `repair that node, or first run: fnd volumes move ${shellWord(name)} <node> --force`,
    })
  }
  for (const path of missing)
    terminal.note(`warning: ${dir} has no ${path}, so the rescue removes its present files`)
  if (volume.replica_group !== undefined) {
    terminal.note(
      `warning: ${name} is a member of a replica group. With older files it forgets what it has promised the others, which can damage the whole group.`,
    )
    if (!yes) await confirmLoss(terminal, 'rescuing a member', name)
  } else if (!yes) {
    const move = isCurrent ? ' The volume leaves its home, which must be down.' : ''
    const loss = `All files of ${name} are replaced with those in ${dir}, after a snapshot.${move}`
    terminal.note(loss)
    await confirmLoss(terminal, 'a rescue', name)
  }
  const checkApp = await prepareVolumeCheck(session, [volume], 'running')
  await (isCurrent ? moveAndReplace : replace)(session, found, dir)
  const { items } = await client.request('GET /fnd/v1/volumes/:app/:fn/snapshots', names)
  const previous = items.findLast(({ reason }) => reason === 'copy')?.number
  const undo = previous === undefined ? '' : `; ${describeUndo(volume.function, previous)}`
  const text = `replaced the files of ${volume.function}${undo}`
  await checkApp().catch(error => {
    terminal.note(text)
    throw error
  })
  terminal.note(`note: delete ${dir} when you have checked the app`)
  await session.print({ rescued: volume.function, from: dir, previous }, () => text)
}

/** The services stay stopped meanwhile, because the rescue would replace what they wrote. */
async function moveAndReplace(session: Session, found: FoundVolume, dir: string): Promise<void> {
  const { client, terminal } = session
  const { volume, names } = found
  const node = await chooseHome(session)
  const ids = await findRunningUsers(session, volume)
  const advice = `services may be left stopped; repeat the rescue, and then run: fnd start ${shellWord(names.app)}`
  using _ = terminal.interrupts.explain(() => advice)
  try {
    await switchFns(session, 'stop', ids)
    const body = { node: node.id, force: true }
    await client.request('POST /fnd/v1/volumes/:app/:fn/move', { ...names, body })
    terminal.note(`note: ${volume.function} is now on ${node.name} (node ${node.id})`)
    await replace(session, found, dir)
  } catch (error) {
    terminal.note(`warning: ${advice}`)
    throw error
  }
  await switchFns(session, 'resume', ids.toReversed())
}

/** The node that gets the command is usually on the machine that ran these services before. */
async function chooseHome({ client }: Session): Promise<{ id: number; name: string }> {
  const { node_id: own } = await client.request('GET /fnd/v1/status')
  const { items } = await client.request('GET /fnd/v1/nodes')
  const live = items.filter(({ state, health }) => state === 'active' && health === 'up')
  const node = live.find(({ id }) => id === own) ?? live[0]
  if (node !== undefined) return node
  throw new CliError('failed', 'no active node can take the volume', { hint: 'see: fnd nodes' })
}

async function replace(session: Session, found: FoundVolume, dir: string): Promise<void> {
  const { client, terminal } = session
  await confirmDiscards(session, found.volume)
  terminal.progress(`copying ${dir}`)
  const local = LocalSource.ofVolume(join(dir, 'files'))
  const response = await client
    .open('PUT /fnd/v1/volumes/:app/:fn', {
      ...found.names,
      headers: { 'content-type': 'application/x-tar' },
      bytes: streamOf(local.tar()),
    })
    .catch(error => Promise.reject(local.failure ?? error))
  if (!response.ok) throw local.failure ?? (await client.failure(response))
}
