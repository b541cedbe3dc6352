import { rmSync } from 'node:fs'
import { CliError } from '../../base/cli-error.ts'
import { countOf } from '../../base/format.ts'
import { parseSeconds } from '../../base/parse/duration.ts'
import { everyMsMax, everyMsMin } from '../../model/offsite.ts'
import { remarksOf } from '../../offsite/remarks.ts'
import { damageHint } from '../../offsite/warnings.ts'
import { ageText, sizeText } from '../../volumes/messages/texts.ts'
import type { WireOffsite } from '../../wire/operations/offsite.ts'
import { requireConsent, yesOption } from '../consent/confirm.ts'
import { formatFields, formatTable } from '../output/table.ts'
import type { CliCommand, Session } from '../session.ts'
import {
  bucketOf,
  endpointHelp,
  ensureKeyFile,
  makeProgressLine,
  progressText,
  readKeyFile,
} from './bucket.ts'

interface EnableFlags {
  readonly endpoint?: string
  readonly keyFile: string
  readonly every?: string
  readonly takeOver?: true
}

const damagedShownMax = 20
const versionsNote =
  'note: the bucket keeps versions, so pruning frees no space unless they expire. Give it a ' +
  'lifecycle rule that deletes noncurrent versions after some days, and then their delete ' +
  'markers (NoncurrentVersionExpiration and ExpiredObjectDeleteMarker; at Backblaze B2, "keep prior versions for"). Never let current versions expire.'

export function addOffsite(program: CliCommand): void {
  const offsite = program
    .command('offsite')
    .description('keep encrypted, incremental backups in an S3 bucket')
    .example('fnd offsite', 'the points, and the last error')
    .example('fnd offsite run', 'save the present state now')
  offsite
    .command('show', { isDefault: true })
    .description('show the points, their age and size, and the last error')
    .example('fnd offsite show --json', 'for a script')
    .run(show)
  offsite
    .command('enable')
    .description('test a bucket and back up to it, with the AWS_ variables')
    .argument('<url>', 's3://bucket/prefix')
    .option('--endpoint <url>', endpointHelp)
    .requiredOption('--key-file <file>', 'the encryption key; created if it is missing')
    .option('--every <duration>', 'time between points (at first: 10m)')
    .option('--take-over', 'use a prefix that another cluster has written to')
    .example('fnd offsite enable s3://acme/fnd --key-file backup.key', 'at Amazon S3')
    .run(enable)
  offsite
    .command('run')
    .description('wait until a complete point has the present state')
    .example('fnd offsite run', 'before a risky change')
    .run(run)
  offsite
    .command('verify')
    .description('download and check everything that the points need')
    .example('fnd offsite verify', 'exits with 1 if an object is missing or changed')
    .run(verify)
  offsite
    .command('release')
    .description('let points expire whose data this cluster did not start from')
    .option(...yesOption)
    .example('fnd offsite release', 'after a restore with --at, once nothing newer is needed')
    .run(release)
  offsite
    .command('disable')
    .description('stop, and forget the credentials and the key')
    .example('fnd offsite disable', 'the points stay in the bucket')
    .run(disable)
}

async function show(session: Session): Promise<void> {
  const offsite = await session.client.request('GET /fnd/v1/offsite')
  await session.print(offsite, () => describe(offsite))
}

function describe(offsite: WireOffsite): string {
  if (!offsite.is_enabled) return 'off-site backups are not enabled; see: fnd offsite enable --help'
  const { url, endpoint, saved_at: savedAt, progress, points } = offsite
  const ageOf = (time: string) => ageText(Date.now() - Date.parse(time))
  const fields: [string, string][] = [
    ['bucket', endpoint === null ? `${url}` : `${url} at ${endpoint}`],
    ['schedule', scheduleText(offsite)],
    ['saved', savedAt === null ? 'nothing yet' : `everything up to ${ageOf(savedAt)} ago`],
    ['stored', `${sizeText(offsite.stored_bytes)} for ${countOf(points.length, 'point')}`],
  ]
  if (offsite.is_suspended)
    fields.push(['note', 'the bucket may have other points by now; fnd offsite verify reads them'])
  if (offsite.verified_at)
    fields.push(['verified', `a share of the bucket, ${ageOf(offsite.verified_at)} ago`])
  if (offsite.locked_points)
    fields.push([
      'pruning',
      `the lock still keeps ${countOf(offsite.locked_points, 'expired point')}`,
    ])
  if (progress !== null) fields.push(['running', progressText(progress)])
  if (offsite.failure !== null) fields.push(['last error', offsite.failure])
  for (const gap of offsite.gaps) fields.push(['incomplete', `the last backup lacks ${gap}`])
  for (const name of offsite.damaged.slice(0, damagedShownMax)) fields.push(['damaged', name])
  if (points.length === 0) return formatFields(fields)
  const rows = points.map(point => [
    point.created_at,
    ageOf(point.created_at),
    sizeText(point.bytes),
    sizeText(point.added_bytes),
    remarksOf(point).join(', '),
  ])
  return `${formatFields(fields)}\n\n${formatTable(['POINT', 'AGE', 'SIZE', 'UPLOADED', ''], rows)}`
}

function scheduleText({ is_suspended, replaced_at, every_s }: WireOffsite): string {
  if (is_suspended)
    return 'suspended since the restore or recovery; resume with: fnd offsite enable'
  if (replaced_at) return 'none, because this cluster was replaced; see: fnd status'
  return `every ${ageText(every_s * 1000)}, if something has changed`
}

async function enable(session: Session, url: string, flags: EnableFlags): Promise<void> {
  const { keyFile, every } = flags
  const everyS = every === undefined ? undefined : (parseSeconds(every) ?? 0)
  if (everyS !== undefined && (everyS * 1000 < everyMsMin || everyS * 1000 > everyMsMax)) {
    throw new CliError('usage', '--every takes a duration from 5s to 7d, such as 10m')
  }
  const bucket = bucketOf(session, url, flags.endpoint)
  // The key is on disk before the cluster can encrypt anything with it.
  const isKeyNew = ensureKeyFile(keyFile)
  if (isKeyNew) session.terminal.note(`created the key file ${keyFile}`)
  session.terminal.progress('testing the bucket')
  const response = await session.client.open('PUT /fnd/v1/offsite', {
    body: {
      url,
      endpoint: bucket.endpoint,
      region: bucket.region,
      access_key_id: bucket.accessKeyId,
      secret_access_key: bucket.secretAccessKey,
      ...(bucket.sessionToken && { session_token: bucket.sessionToken }),
      key: readKeyFile(keyFile),
      ...(everyS !== undefined && { every_s: everyS }),
      take_over: flags.takeOver === true,
    },
  })
  if (!response.ok) {
    // A refusal comes before anything is encrypted, and the file could be taken for the real key.
    if (isKeyNew && response.status === 409) {
      rmSync(keyFile)
      session.terminal.note(`removed ${keyFile} again, because it opens no backup`)
    }
    throw await session.client.failure(response)
  }
  const offsite = await response.json()
  await session.print(
    offsite,
    () =>
      `enabled off-site backups to ${url}, every ${ageText(offsite.every_s * 1000)}\n` +
      'A point is being made now; wait for it with: fnd offsite run',
  )
  session.terminal.note(
    `note: nothing can be restored without the key file ${keyFile}. ` +
      'Keep a copy away from the servers, such as in a password manager.',
  )
  if (offsite.keeps_versions) session.terminal.note(versionsNote)
  if (offsite.is_locked)
    session.terminal.note('note: the bucket has a lock, so expired points stay until it ends')
  if (bucket.sessionToken)
    session.terminal.note('warning: the backups stop when AWS_SESSION_TOKEN expires')
}

async function run(session: Session): Promise<void> {
  const offsite = await followJob(session, 'run')
  const { url, gaps, points, failure, damaged } = offsite
  if (gaps.length > 0) {
    throw new CliError('incomplete', `the backup is incomplete: it lacks ${gaps.join(', and ')}`, {
      hint: 'its point is kept and has everything else; remove the cause, and run this again',
    })
  }
  await session.print(
    offsite,
    () => `the point of ${points[0]?.created_at} in ${url} has the present state`,
  )
  if (failure !== null) session.terminal.note(`warning: ${failure}`)
  if (damaged.length > 0)
    session.terminal.note('warning: older points are damaged; see: fnd offsite')
}

async function verify(session: Session): Promise<void> {
  const offsite = await followJob(session, 'verify')
  const { url, points, damaged } = offsite
  if (damaged.length > 0) {
    const names = damaged.map(name => `\n  ${name}`).join('')
    throw new CliError('failed', `these objects in ${url} are missing or changed:${names}`, {
      hint: damageHint(damaged),
    })
  }
  if (points.length === 0) {
    throw new CliError('failed', `${url} has no point yet`, {
      hint: 'make one with: fnd offsite run',
    })
  }
  const size = sizeText(offsite.stored_bytes)
  await session.print(
    offsite,
    () => `verified ${countOf(points.length, 'point')} (${size}): every object is intact`,
  )
}

async function release(session: Session): Promise<void> {
  const { points } = await session.client.request('GET /fnd/v1/offsite')
  const count = points.filter(one => one.is_protected).length
  if (count > 0) {
    const loss = `This lets ${countOf(count, 'protected point')} expire, with data that this cluster does not have.`
    await requireConsent(session, { loss, action: 'releasing points', word: 'release' })
  }
  const offsite = await followJob(session, 'release')
  await session.print(offsite, () => 'no point is protected any more; all expire by the usual rule')
  if (offsite.failure !== null) session.terminal.note(`warning: ${offsite.failure}`)
}

async function disable(session: Session): Promise<void> {
  await session.client.request('DELETE /fnd/v1/offsite')
  await session.print(
    { deleted: 'offsite' },
    () => 'off-site backups are disabled; the points stay in the bucket',
  )
}

async function followJob(
  { client, terminal }: Session,
  kind: 'run' | 'verify' | 'release',
): Promise<WireOffsite> {
  const response = await client.open(`POST /fnd/v1/offsite/${kind}`)
  if (!response.ok) throw await client.failure(response)
  using _ = terminal.interrupts.explain(
    () => 'the cluster goes on; see its progress with: fnd offsite',
  )
  const showProgress = makeProgressLine(terminal)
  const events = response.lines()
  for (;;) {
    const event = (await events.next().catch(() => undefined))?.value
    if (event === undefined) {
      throw new CliError('unreachable', `the connection to ${client.url} broke before the end`, {
        hint: `the existing points are not affected; run fnd offsite ${kind} again`,
      })
    }
    if (event.result) return event.result
    if (event.failure) throw new CliError('failed', event.failure)
    if (event.progress) showProgress(event.progress)
  }
}
