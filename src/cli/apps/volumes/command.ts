import { InvalidArgumentError } from 'commander'
import { CliError } from '../../../base/cli-error.ts'
import { pathsText } from '../../../volumes/messages/sharing-texts.ts'
import { withoutMostFrequent } from '../../../volumes/messages/snapshot-list.ts'
import { ageText, sizeText, takenText } from '../../../volumes/messages/texts.ts'
import type { WireVolumeSnapshot } from '../../../wire/volumes.ts'
import { confirmLoss, yesOption } from '../../consent/confirm.ts'
import { fnArgumentHelp } from '../../flags/options.ts'
import { formatTable, printTable } from '../../output/table.ts'
import type { CliCommand, Session } from '../../session.ts'
import { printForOwners } from '../owners.ts'
import type { CopyOptions } from './copy.ts'
import { listVolumes, requireShared, requireVolume } from './find.ts'
import { moveAllVolumes, moveVolume } from './move.ts'
import { replaceMember } from './replace.ts'
import type { RescueOptions } from './rescue.ts'
import { restoreVolume } from './restore/one-volume.ts'
import { requireSnapshot } from './restore/plan.ts'
import { prepareVolumeCheck } from './users.ts'

interface Confirmed {
  readonly yes?: boolean
}

interface RestoreOptions extends Confirmed {
  readonly at?: string
  readonly beforeDeploy?: number
  readonly snapshots?: ReadonlyMap<string, number>
}

// biome-ignore lint/complexity/noExcessiveLinesPerFunction: it only declares the subcommands
export function addVolumes(program: CliCommand): void {
  const volumes = program
    .command('volumes')
    .description('list, move, restore and copy the directories that apps keep')
    .example('fnd deploy . --volume data', 'keep the directory data')
    .example('fnd volumes', 'the node, size and last snapshot of each')
  const add = (name: string, description: string, example: string, effect: string) => {
    const command = volumes
      .command(name, { isDefault: name === 'list' })
      .description(description)
      .example(`fnd volumes ${name} ${example}`, effect)
    return ['list', 'snapshots', 'restore', 'move-all', 'cp'].includes(name)
      ? command
      : command.argument('<app/fn>', fnArgumentHelp)
  }
  add('list', 'list volumes with their node, size and last snapshot', '--json', 'as JSON')
    .alias('ls')
    .run(list)
  add(
    'snapshot',
    'take a snapshot, and wait until a majority has it',
    'shop/web',
    'before a risky change',
  ).run(snapshot)
  add('snapshots', 'list the snapshots of a volume', 'shop/web', 'oldest first')
    .argument('[app/fn]', `${fnArgumentHelp} (default: all)`)
    .run(listSnapshots)
  add(
    'restore',
    'go back to a snapshot, after saving the present files',
    'shop/web 12',
    'restarts the app',
  )
    .example('fnd volumes restore shop/db --at 14:03:20', 'as it was just before that time, in UTC')
    .example('fnd volumes restore shop --before-deploy 7', 'all volumes, after a bad migration')
    .argument('<app[/fn]>', 'one volume as app/name, or a whole app')
    .argument('[snapshot]', 'for one volume: number of the snapshot', snapshotNumber)
    .option('--at <time>', 'for one volume: its last snapshot before this time')
    .option(
      '--before-deploy <number>',
      "for an app: go back to before this deploy's first job",
      deployNumber,
    )
    .option(
      '--snapshots <list>',
      'for an app: go back to these, such as db=12,web=7',
      addVolumeSnapshots,
    )
    .option(...yesOption)
    .run(restore)
  add(
    'move',
    'move a volume, and all that mounts it, to another node',
    'shop/web 2',
    'loses nothing',
  )
    .argument('<node>', 'node id or name')
    .option('--force', 'if its node is lost, go on from the last snapshot')
    .option(...yesOption)
    .run(moveVolume)
  add('move-all', 'move all volumes of a node to another', 'n2 n3 --force', 'after the loss of n2')
    .argument('<from>', 'node id or name')
    .argument('<to>', 'node id or name')
    .option('--force', 'if the node is lost, go on from the last snapshots')
    .option(...yesOption)
    .run(moveAllVolumes)
  add(
    'replace',
    'give a member of a replica group an empty volume',
    'shop/db2',
    'after the loss of its node',
  )
    .option(...yesOption)
    .run(replaceMember)
  add(
    'rescue',
    'replace all files with those that a former home has kept',
    'shop/web /var/lib/fnd.old',
    'takes a snapshot first',
  )
    .argument('<dir>', 'the directory that fnd status names, or an old data directory')
    .option('--force', 'accept a directory that belongs to no known volume')
    .option(...yesOption)
    .run(rescue)
  add(
    'acknowledge',
    'end the warning that a failover left writes behind',
    'shop/web',
    'deletes nothing',
  ).run(acknowledge)
  add(
    'cp',
    'copy a file or directory into or out of a volume',
    './data shop/web:data',
    'move an app in',
  )
    .argument('<source>', 'local path, or app/fn:path')
    .argument('<target>', 'the other of the two')
    .option('--snapshot <number>', 'copy out of this snapshot instead of a new one', snapshotNumber)
    .option('--keep-owners', 'copy in with the numeric owners of the local files')
    .option(...yesOption)
    .run(copy)
  add(
    'merge',
    'move named volumes into another volume of their app',
    'shop/db shop/web',
    'so that one service can mount both',
  )
    .argument('<into>', 'the volume that gets them')
    .option(...yesOption)
    .run(merge)
  add(
    'rm',
    'delete files or snapshots, or a volume that is no longer mounted',
    'shop/web',
    'asks first',
  )
    .alias('delete')
    .argument('[path]', 'delete only this directory or file; its name may contain *')
    .option(
      '--snapshot <numbers>',
      'delete only these snapshots, such as 3,4,7',
      addSnapshotNumbers,
    )
    .option(...yesOption)
    .run(remove)
}

function snapshotNumber(text: string): number {
  if (/^[1-9]\d{0,14}$/.test(text)) return Number(text)
  throw new InvalidArgumentError('Expected a number from fnd volumes snapshots.')
}

function addSnapshotNumbers(text: string, earlier: readonly number[] = []): number[] {
  return [...new Set([...earlier, ...text.split(',').map(snapshotNumber)])]
}

function deployNumber(text: string): number {
  if (/^[1-9]\d{0,14}$/.test(text)) return Number(text)
  throw new InvalidArgumentError('Expected a number from fnd versions <app>.')
}

function addVolumeSnapshots(
  text: string,
  earlier?: ReadonlyMap<string, number>,
): Map<string, number> {
  const numbers = new Map(earlier)
  for (const pair of text.split(',')) {
    const [, name, number = ''] = /^([^=]+)=(.*)$/.exec(pair) ?? []
    if (name === undefined || numbers.has(name))
      throw new InvalidArgumentError('Expected one snapshot for each volume, as in db=12,web=7.')
    numbers.set(name, snapshotNumber(number))
  }
  return numbers
}

async function list(session: Session): Promise<void> {
  const items = await listVolumes(session.client)
  const rows = items.map(one => [
    one.function,
    pathsText(one),
    `${one.node_name} (${one.node})`,
    sizeText(one.bytes) + (one.bytes_max === null ? '' : ` of ${sizeText(one.bytes_max)}`),
    takenText(one.last_snapshot, Date.now()),
    typeof one.seconds_at_risk === 'number' ? ageText(1000 * Math.ceil(one.seconds_at_risk)) : '-',
    one.problem === undefined ? one.state : `${one.state}: ${one.problem}`,
  ])
  const heading = ['NAME', 'PATH', 'NODE', 'SIZE', 'LAST SNAPSHOT', 'AT RISK', 'STATE']
  await session.print(items, () =>
    rows[0]
      ? formatTable(heading, rows)
      : 'no volumes yet; add one under volumes in a project or Compose file, or with: fnd deploy --volume <path>',
  )
}

async function snapshot(session: Session, name: string): Promise<void> {
  const { names } = await requireShared(session, name)
  const taken = await session.client.request('POST /fnd/v1/volumes/:app/:fn/snapshots', names)
  const cost = `copied ${sizeText(taken.copied_bytes)}, and paused the app for ${taken.pause_ms} ms`
  await session.print(taken, () => `took snapshot ${taken.number} of ${name}: ${cost}`)
}

async function acknowledge(session: Session, name: string): Promise<void> {
  const { names } = await requireVolume(session, name)
  await session.client.request('POST /fnd/v1/volumes/:app/:fn/acknowledge', names)
  await session.print({ acknowledged: name }, () => `acknowledged the failovers of ${name}`)
}

async function listSnapshots(session: Session, name: string | undefined): Promise<void> {
  const { client } = session
  const heading = ['SNAPSHOT', 'TAKEN', 'REASON', 'SIZE', 'COPIED', 'PAUSE']
  const empty = 'no snapshots yet'
  const snapshotsOf = async (path: string) => {
    const { names } = await requireVolume(session, path)
    const { items } = await client.request('GET /fnd/v1/volumes/:app/:fn/snapshots', names)
    const shown = session.isJson ? items : withoutMostFrequent(items)
    if (shown.length < items.length)
      session.noteOnce(
        'note: most frequent snapshots are left out; list them with --json, or restore one with --at <time>',
      )
    return shown
  }
  if (name !== undefined) {
    const items = await snapshotsOf(name)
    return printTable(session, items, heading, items.map(snapshotRow), empty)
  }
  const owners = (await listVolumes(client)).map(one => ({ path: one.function }))
  await printForOwners(session, owners, {
    heading,
    empty,
    itemsOf: ({ path }) => snapshotsOf(path),
    rowOf: snapshotRow,
  })
}

function snapshotRow(one: WireVolumeSnapshot): string[] {
  return [
    String(one.number),
    one.created_at,
    one.reason,
    sizeText(one.bytes),
    sizeText(one.copied_bytes),
    `${one.pause_ms} ms`,
  ]
}

async function restore(
  session: Session,
  name: string,
  snapshot: number | undefined,
  { at, beforeDeploy, snapshots, yes = false }: RestoreOptions,
): Promise<void> {
  const app = name.replace(/\/$/, '')
  const ofVolume = snapshot ?? at
  const ofApp = beforeDeploy ?? snapshots
  const isSingle =
    [snapshot, at, beforeDeploy, snapshots].filter(one => one !== undefined).length === 1
  if (isSingle && ofVolume !== undefined) return restoreVolume(session, name, ofVolume, yes)
  if (isSingle && ofApp !== undefined && !app.includes('/'))
    return (await import('./restore/whole-app.ts')).restoreAppVolumes(session, app, ofApp, yes)
  const message =
    'name a volume and a snapshot or --at, or an app and either --before-deploy or --snapshots'
  throw new CliError('usage', message, { hint: 'see: fnd volumes restore --help' })
}

async function copy(
  session: Session,
  source: string,
  target: string,
  options: CopyOptions,
): Promise<void> {
  await (await import('./copy.ts')).copyFiles(session, source, target, options)
}

async function rescue(
  session: Session,
  name: string,
  dir: string,
  options: RescueOptions,
): Promise<void> {
  await (await import('./rescue.ts')).rescueVolume(session, name, dir, options)
}

async function merge(
  session: Session,
  from: string,
  into: string,
  options: Confirmed,
): Promise<void> {
  await (await import('./merge.ts')).mergeVolumes(session, from, into, options)
}

async function removeSnapshots(
  session: Session,
  name: string,
  numbers: readonly number[],
  yes: boolean | undefined,
): Promise<void> {
  const { client, terminal } = session
  const { names, volume } = await requireShared(session, name)
  const { items } = await client.request('GET /fnd/v1/volumes/:app/:fn/snapshots', names)
  for (const number of numbers) requireSnapshot(name, items, number)
  const what = `snapshot${numbers.length > 1 ? 's' : ''} ${numbers.join(', ')} of ${volume.function}`
  if (!yes) {
    terminal.note(`This deletes ${what} permanently. The present files stay.`)
    await confirmLoss(terminal, 'deleting a snapshot', name)
  }
  // The newest may be refused, and then none should be gone.
  for (const number of numbers.toSorted((a, b) => b - a)) {
    await client.request('DELETE /fnd/v1/volumes/:app/:fn/snapshots/:number', {
      ...names,
      number: String(number),
    })
  }
  await session.print(
    { function: volume.function, deleted_snapshots: numbers },
    () => `deleted ${what}`,
  )
}

async function remove(
  session: Session,
  name: string,
  path: string | undefined,
  { yes, snapshot }: Confirmed & { snapshot?: readonly number[] },
): Promise<void> {
  if (snapshot !== undefined) {
    if (path === undefined) return removeSnapshots(session, name, snapshot, yes)
    throw new CliError('usage', 'pass either a path or --snapshot', {
      hint: 'separate several snapshots with commas, as in --snapshot 3,4',
    })
  }
  const { client, terminal } = session
  const { names, volume } = await requireShared(session, name)
  const paths = volume.paths.map(one => one.path)
  const what =
    path === undefined || paths.includes(path)
      ? ['the volume', path ?? paths.join(', '), 'of', volume.function].filter(Boolean).join(' ')
      : `${path} in the volume of ${volume.function}`
  if (!yes) {
    const isWholeVolume = path === undefined || paths.every(one => one === path)
    terminal.note(`This deletes ${what}${isWholeVolume ? ' permanently' : ''}.`)
    if (isWholeVolume)
      terminal.note('Its snapshots, and any copies that former homes have set aside, go with it.')
    await confirmLoss(terminal, isWholeVolume ? 'deleting a volume' : 'deleting files', name)
  }
  const checkApp = await prepareVolumeCheck(session, path === undefined ? [] : [volume], 'stored')
  await client.request('DELETE /fnd/v1/volumes/:app/:fn', { ...names, query: { path } })
  await session.print({ deleted: volume.function, path }, () => `deleted ${what}`)
  await checkApp()
}
