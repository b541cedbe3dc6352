import { resolve } from 'node:path'
import type { Loss } from '../../backup/losses.ts'
import type { RestoredBackup } from '../../backup/offline.ts'
import { CliError } from '../../base/cli-error.ts'
import { countOf } from '../../base/format.ts'
import { restoredGroupText } from '../../model/services/replica-groups.ts'
import type { BackupNotes, BackupSource } from '../../store/snapshot/backup.ts'
import { yesOption } from '../consent/confirm.ts'
import { joinValues } from '../flags/options.ts'
import type { CliCommand, Session } from '../session.ts'
import { endpointHelp } from './bucket.ts'
import type { RestoreAppFlags } from './one-app/restore-app.ts'
import type { OpenedPoint } from './point.ts'
import { type OpenedSource, openBackupSource, type SourceFlags } from './source.ts'

interface RestoreFlags extends Partial<RestoreAppFlags>, SourceFlags {
  readonly data?: string
  readonly paused?: true
  readonly check?: true
}

export function addRestore(program: CliCommand): void {
  program
    .command('restore')
    .description('restore a backup as a new cluster, or one app of it into a running one')
    .argument('<file>', 'file from fnd backup, - for standard input, or s3://bucket/prefix')
    .option('--data <dir>', 'a new or empty directory')
    .option('--check', 'only verify that the file is intact and complete')
    .option('--paused', 'run no queued calls or schedules until `fnd calls resume`')
    .option('--app <name>', 'restore only this app, into the running cluster')
    .option('--as <name>', 'with --app: restore a stopped copy under this name')
    .option(
      '--old-secret <name>',
      "with --app: take the backup's value, even if it was replaced since; repeatable",
      joinValues,
    )
    .option('--endpoint <url>', endpointHelp)
    .option('--key-file <file>', 'the key from fnd offsite enable')
    .option('--at <time>', "the bucket's last point up to this time, such as 2h")
    .option('--incomplete', 'leave out what needs a damaged object of the bucket')
    .option(...yesOption)
    .example('fnd restore fnd.backup --app shop', 'replace one app, and leave the others')
    .example('fnd restore fnd.backup --data ./fnd-data', 'then: fnd --data ./fnd-data')
    .example('fnd restore fnd.backup --data ./drill --paused', 'test a backup beside production')
    .example('fnd restore fnd.backup --check', 'verify a backup without restoring it')
    .example('gpg -d fnd.gpg | fnd restore - --data ./fnd-data', 'restore an encrypted backup')
    .example('fnd restore s3://acme/fnd --key-file backup.key --data d', 'from a bucket')
    .run(async (session, file: string, options: RestoreFlags) => {
      checkAppFlags(options)
      const source = await openBackupSource(session, file, options)
      try {
        await restore(session, source, options)
      } catch (cause) {
        throw (await source.point?.explain(cause)) ?? cause
      }
    })
}

async function restore(session: Session, source: OpenedSource, flags: RestoreFlags): Promise<void> {
  const { backup, point } = source
  if (flags.check) {
    if (point?.incompleteNote) session.terminal.note(`note: ${point.incompleteNote}`)
    return checkBackup(session, backup.read())
  }
  if (flags.app !== undefined) {
    const { restoreApp } = await import('./one-app/restore-app.ts')
    return restoreApp(session, source, { ...flags, app: flags.app })
  }
  if (!flags.data) {
    throw new CliError('usage', 'a restore needs --data <dir>', {
      hint: 'name a new or empty directory, restore one app with --app, or only verify the file with --check',
    })
  }
  const dataDir = resolve(flags.data)
  const { isFreeToRestore, restoreBackup } = await import('../../backup/offline.ts')
  if (!isFreeToRestore(dataDir)) {
    throw new CliError('usage', `${dataDir} is not empty`, {
      hint: 'a restore never overwrites data; choose a new or empty directory',
    })
  }
  const { losses, groups, ...restored } = await restoreBackup(
    backup.read(),
    dataDir,
    flags.paused === true,
  )
  const { stopOrphansOf } = await import('../service/orphans.ts')
  await stopOrphansOf(session, dataDir)
  const done = { ...restored, gaps: [...restored.gaps, ...(point?.gapsFromDamage(losses) ?? [])] }
  await session.print(
    done,
    () =>
      `restored entry ${done.index} into ${dataDir}\n` +
      `start it with: fnd --data ${flags.data}\n` +
      'It is a new cluster of one node. Other nodes can join with empty data directories.\n' +
      queueText(done),
  )
  for (const problem of point?.lostObjects.values() ?? [])
    session.terminal.note(`warning: ${problem}`)
  warnOfGaps(session, done)
  for (const { app, group } of groups)
    session.terminal.note(`warning: ${restoredGroupText(app, group)}`)
  if (point !== undefined) await noteOtherPoints(session, point, losses)
  if (done.hasOffsite)
    session.terminal.note('note: it makes no off-site backups until you run fnd offsite enable')
}

async function noteOtherPoints(
  { terminal }: Session,
  point: OpenedPoint,
  losses: readonly Loss[],
): Promise<void> {
  if (point.incompleteNote !== undefined) terminal.note(`note: ${point.incompleteNote}`)
  // The restore has succeeded, whatever the search for advice runs into.
  for (const loss of losses)
    terminal.note(`note: ${await point.adviceFor(loss).catch(cause => cause.message)}`)
}

function checkAppFlags(flags: RestoreFlags): void {
  if (flags.app === undefined) {
    if (flags.as !== undefined) throw new CliError('usage', '--as needs --app <name>')
    if (flags.oldSecret !== undefined)
      throw new CliError('usage', '--old-secret needs --app <name>')
    return
  }
  if (flags.as === '') throw new CliError('usage', '--as is empty')
  const other = (['data', 'paused', 'check'] as const).find(name => flags[name] !== undefined)
  if (other === undefined) return
  throw new CliError('usage', `--app restores into a running cluster, and takes no --${other}`)
}

async function checkBackup(session: Session, source: BackupSource): Promise<void> {
  const { verifyBackup } = await import('../../store/snapshot/backup.ts')
  const head = await verifyBackup(source)
  const { index, missing, gaps = [] } = head
  const lacksData = missing.length + gaps.length > 0
  const complete = head.gaps === undefined && !lacksData ? null : !lacksData
  const createdAt = new Date(head.createdMs).toISOString()
  await session.print(
    { index, created_at: createdAt, complete, missing, gaps },
    () =>
      `the backup of entry ${index} from ${createdAt} is intact${complete ? ' and complete' : ''}`,
  )
  if (complete === null) {
    session.terminal.note('note: the release that made it did not record whether it is complete')
  }
  warnOfGaps(session, head)
  if (lacksData) {
    throw new CliError('incomplete', 'the backup is incomplete', {
      hint: 'fnd restore still restores the rest; an older backup may have what it lacks',
    })
  }
}

function warnOfGaps(session: Session, { missing, gaps = [] }: BackupNotes): void {
  for (const gap of gaps)
    session.terminal.note(`warning: the backup is incomplete: it lacks ${gap}`)
  warnOfMissing(session, missing, 'is not in the backup')
}

function queueText({
  paused,
  calls,
  schedules,
}: Omit<RestoredBackup, 'losses' | 'groups'>): string {
  const work = `${countOf(calls, 'queued call')} and ${countOf(schedules, 'schedule')}`
  if (paused) return `It is paused: ${work} will not run until you run: fnd calls resume`
  if (calls + schedules === 0) return `It has ${work}.`
  return (
    `Once it starts, ${work} will run, even if the original cluster has run them.\n` +
    'For a drill, restore into an empty directory with --paused instead.'
  )
}

/** Warns about bundles that are lost. */
export function warnOfMissing(session: Session, hashes: readonly string[], why: string): void {
  if (hashes.length === 0) return
  session.terminal.note(
    `warning: the code of some apps ${why}: deploy them again. Their images are:`,
  )
  for (const hash of hashes) session.terminal.note(`  bundle:${hash}`)
}
