/** `fnd volumes move` and `fnd volumes move-all` */

import { CliError } from '../../../base/cli-error.ts'
import { appOfVolume } from '../../../model/volumes/volume.ts'
import { ageText, sizeText, takenText } from '../../../volumes/messages/texts.ts'
import type { WireVolume } from '../../../wire/volumes.ts'
import { requireNode } from '../../cluster/nodes.ts'
import { confirmLoss } from '../../consent/confirm.ts'
import type { Session } from '../../session.ts'
import { type FoundVolume, listVolumes, requireShared, routeNamesOf } from './find.ts'
import { prepareVolumeCheck } from './users.ts'

interface MoveOptions {
  readonly force?: boolean
  readonly yes?: boolean
}

interface Moved {
  readonly result: { readonly from_snapshot: boolean; readonly node: number }
  /** Completes a sentence that begins with the volume. */
  readonly text: string
}

export async function moveVolume(
  session: Session,
  name: string,
  target: string,
  { force = false, yes }: MoveOptions,
): Promise<void> {
  const { client, terminal } = session
  const found = await requireShared(session, name)
  const node = await requireNode(client, target)
  if (force && !yes) {
    terminal.note(riskText(name, found.volume))
    await confirmLoss(terminal, 'a forced move', name)
  }
  const checkApp = await prepareVolumeCheck(session, [found.volume], 'stored')
  const { result, text } = await move(session, found, node, force)
  await session.print(result, () => `the volume of ${name} ${text}`)
  await checkApp()
}

/** A volume that cannot move fails the command, but the others are moved all the same. */
export async function moveAllVolumes(
  session: Session,
  source: string,
  target: string,
  { force = false, yes }: MoveOptions,
): Promise<void> {
  const { client, terminal } = session
  const all = await listVolumes(client)
  // A node that has been removed is known only by the id in its volumes.
  const from =
    all.find(({ node }) => String(node) === source)?.node ?? (await requireNode(client, source)).id
  const node = await requireNode(client, target)
  if (node.id === from) throw new CliError('usage', 'name two different nodes')
  const volumes = all.filter(one => one.node === from)
  if (volumes.length === 0) {
    const hint = "fnd volumes shows the id of each volume's node, also of a removed one"
    throw new CliError('not-found', `node ${source} has no volumes`, { hint })
  }
  if (force) for (const warning of mixedRoundWarnings(volumes)) terminal.note(warning)
  if (force && !yes) {
    for (const volume of volumes) terminal.note(riskText(volume.function, volume))
    await confirmLoss(terminal, 'a forced move', source)
  }
  const checkApps = await prepareVolumeCheck(session, volumes, 'stored')
  const results: object[] = []
  const lines: string[] = []
  const failures: string[] = []
  for (const volume of volumes) {
    const name = volume.function
    try {
      const { result, text } = await move(
        session,
        { volume, names: routeNamesOf(name) },
        node,
        force,
      )
      results.push({ function: name, ...result })
      lines.push(`the volume of ${name} ${text}`)
    } catch (error) {
      if (!(error instanceof CliError) || error.reason === 'unauthorized') throw error
      failures.push(`the move of ${name} failed: ${error.message}`)
    }
  }
  if (results.length > 0) await session.print(results, () => lines.join('\n'))
  if (failures.length > 0)
    throw new CliError('failed', failures.join('\n'), { hint: 'see where each is: fnd volumes' })
  await checkApps()
}

/** One round gives a node's snapshots the same time, but adds none to an unchanged volume. */
export function mixedRoundWarnings(volumes: readonly WireVolume[]): string[] {
  const newestFirst = volumes
    .flatMap(({ function: name, last_snapshot: last }) =>
      last ? { name, atMs: Date.parse(last.created_at) } : [],
    )
    .sort((a, b) => b.atMs - a.atMs)
  return newestFirst.flatMap(({ name, atMs }) => {
    const newest = newestFirst.find(one => appOfVolume(one.name) === appOfVolume(name))
    if (newest === undefined || newest.atMs === atMs) return []
    return (
      `warning: the last snapshot of ${name} is ${ageText(newest.atMs - atMs)} older than ` +
      `that of ${newest.name}; if it was written to in between, the two may not fit together`
    )
  })
}

async function move(
  { client, terminal }: Session,
  { volume, names }: FoundVolume,
  node: { readonly id: number; readonly name: string },
  force: boolean,
): Promise<Moved> {
  terminal.progress(`copying ${sizeText(volume.bytes)}`)
  const moved = await client.request('POST /fnd/v1/volumes/:app/:fn/move', {
    ...names,
    body: { node: node.id, force },
  })
  const outcome = moved.from_snapshot ? `it has lost ${lossText(volume)}` : 'nothing was lost'
  return {
    result: { ...moved, node: node.id },
    text: `is on ${node.name} (node ${node.id}); ${outcome}`,
  }
}

function riskText(name: string, volume: WireVolume): string {
  // A home that has been removed from the cluster has no name.
  const home = `${volume.node_name || 'its former home'} (node ${volume.node})`
  return `Unless ${home} can hand it over, ${name} will lose ${lossText(volume)}.`
}

function lossText({ last_snapshot: last }: WireVolume): string {
  return last
    ? `everything written after snapshot ${last.number}, taken ${takenText(last, Date.now())}`
    : 'all its files, because it has no snapshot'
}
