/** `fnd redis import`. */

import { CliError } from '../../../base/cli-error.ts'
import { countOf } from '../../../base/format.ts'
import { trustSystemCas } from '../../../base/system-cas.ts'
import { databaseCount } from '../../../redis/databases.ts'
import { keyCountsIn } from '../../../redis/info.ts'
import type { Bytes } from '../../../store/redis/codec.ts'
import type { Session } from '../../session.ts'
import { openAppKeys } from './app-keys.ts'
import { RedisConnection, type RedisUrl, type Trust, utf8Bytes } from './connection.ts'
import { findExisting } from './copier.ts'
import { FileSource } from './file-loader.ts'
import { findOrigin } from './origin.ts'
import {
  type CopyRun,
  type DatabaseCopy,
  describeCounts,
  planCopies,
  quoteKey,
  rethrowForUser,
  runCopy,
  warnOfChanges,
} from './reporting.ts'
import type { OpenDatabase } from './resp.ts'
import { Source } from './source.ts'

export interface ImportFlags {
  readonly match?: string
  readonly replace?: boolean
  readonly keepExisting?: boolean
  readonly sourceCa?: string
  readonly sourceInsecure?: boolean
}

const shownConflicts = 3

async function trustOf(hasTls: boolean, { sourceCa, sourceInsecure }: ImportFlags): Promise<Trust> {
  if (!hasTls && (sourceCa !== undefined || sourceInsecure)) {
    throw new CliError('usage', '--source-ca and --source-insecure need a rediss:// URL')
  }
  const rejectUnauthorized = !sourceInsecure
  if (hasTls) await trustSystemCas()
  if (sourceCa === undefined) return { rejectUnauthorized }
  const pem = await Bun.file(sourceCa)
    .text()
    .catch(() => '')
  if (pem.includes('BEGIN CERTIFICATE')) return { ca: [pem], rejectUnauthorized }
  throw new CliError('usage', `cannot read a PEM certificate from ${sourceCa}`)
}

interface ImportPlan {
  readonly copies: readonly DatabaseCopy[]
  /** Undefined for a file. */
  readonly server?: Source
  /** The source's databases with keys, whose numbers fnd does not have. */
  readonly leftOut: readonly number[]
}

async function planFromFile(path: string, pattern: Bytes, to: OpenDatabase): Promise<ImportPlan> {
  const copies: DatabaseCopy[] = []
  for (const source of await FileSource.open(path, pattern)) {
    copies.push({ database: source.database, source, target: await to(source.database) })
  }
  return { copies, leftOut: [] }
}

/** A URL's database goes into database 0, which is the one that the app's `REDIS_URL` names. */
async function planFromServer(
  { terminal }: Session,
  server: Source,
  named: number | undefined,
  sides: { readonly from: OpenDatabase; readonly to: OpenDatabase },
): Promise<ImportPlan> {
  if (server.info.Cluster?.cluster_enabled === '1') {
    terminal.note('warning: the source is one node of a Redis Cluster; import from each primary')
  }
  if (named === undefined) {
    if (server.info.Keyspace === undefined) {
      terminal.note('note: the source does not list its databases in INFO, so only 0 is copied')
    }
    const fitting = server.databases.filter(database => database < databaseCount)
    const leftOut = server.databases.slice(fitting.length)
    return { copies: await planCopies(server, sides, fitting), server, leftOut }
  }
  const others = [...keyCountsIn(server.info).keys()].filter(database => database !== named)
  const advice = 'a URL without a number copies every database under its own number'
  if (named !== 0) terminal.note(`note: database ${named} is copied into database 0; ${advice}`)
  if (others.length > 0) {
    const names = others.map(database => `db${database}`).join(', ')
    terminal.note(`note: only database ${named} is copied; the source also has keys in ${names}`)
  }
  const copy = { database: 0, source: server, target: await sides.to(0) }
  return { copies: [copy], server, leftOut: [] }
}

async function refuseConflicts(copies: readonly DatabaseCopy[], app: string): Promise<void> {
  const examples: string[] = []
  let count = 0
  for (const { database, source, target } of copies) {
    const [keyCount] = await target([['DBSIZE']])
    if (keyCount === '0') continue
    for await (const page of source.keyPages()) {
      const found = await findExisting(target, page)
      const shown = found.slice(0, shownConflicts - examples.length)
      count += found.length
      examples.push(...shown.map(key => quoteKey(key, database)))
    }
  }
  if (count === 0) return
  const keys = `${countOf(count, 'key')} of the source, such as ${examples.join(', ')}`
  throw new CliError('failed', `${app} already has ${keys}; nothing was imported`, {
    hint: `pass --replace or --keep-existing, or delete all its keys first: fnd redis flush ${app}`,
  })
}

async function copyAndReport(
  session: Session,
  app: string,
  { copies, server, leftOut }: ImportPlan,
  existing: CopyRun['existing'],
): Promise<void> {
  const { terminal } = session
  const again = `run it again with ${existing === 'replace' ? '--replace' : '--keep-existing'}`
  const counts = await runCopy(session, {
    copies,
    existing,
    verb: 'imported',
    onFailure: (key, reason) => terminal.note(`not imported: ${key}: ${reason}`),
    onStop({ copied }) {
      const done = countOf(copied, 'whole key')
      terminal.note(`the import stopped after ${done}, which ${app} keeps; to continue, ${again}`)
    },
  })
  const hasChanged = server !== undefined && (await server.hasChanged())
  warnOfChanges(session, 'the source', hasChanged)
  await session.print({ ...counts, source_changed: hasChanged ?? null }, () =>
    [`imported ${countOf(counts.copied, 'key')} into ${app}`, ...describeCounts(counts)].join('\n'),
  )
  if (leftOut.length > 0) {
    const names = leftOut.map(database => `db${database}`).join(', ')
    throw new CliError('failed', `the keys in ${names} of the source were not imported`, {
      hint: `fnd has the databases 0 to ${databaseCount - 1}; to import another into database 0, end the URL with its number`,
    })
  }
  if (counts.failed === 0) return
  throw new CliError('failed', `${countOf(counts.failed, 'key')} could not be imported`, {
    hint: `remove the causes above, and ${again}`,
  })
}

export async function importKeys(
  session: Session,
  app: string,
  from: string,
  flags: ImportFlags,
): Promise<void> {
  if (flags.replace && flags.keepExisting) {
    throw new CliError('usage', 'pass only one of --replace and --keep-existing')
  }
  await using cleanup = new AsyncDisposableStack()
  const origin = await findOrigin(from, cleanup)
  const trust = await trustOf('url' in origin && origin.url.hasTls, flags)
  const to = await openAppKeys(session.client, app)
  // An app without Redis is refused before the source is read.
  await (await to(0))([['PING']])
  const pattern = utf8Bytes(flags.match ?? '*')
  const connect = async (url: RedisUrl) => {
    const connection = cleanup.use(new RedisConnection(url, trust))
    await connection.logIn()
    const server = await Source.ofServer(connection.send, pattern)
    return planFromServer(session, server, url.database, { from: connection.open, to })
  }
  const plan = await ('url' in origin
    ? connect(origin.url)
    : planFromFile(origin.path, pattern, to))
  const existing = flags.replace ? 'replace' : flags.keepExisting ? 'keep' : 'refuse'
  if (existing === 'refuse') await refuseConflicts(plan.copies, app).catch(rethrowForUser)
  await copyAndReport(session, app, plan, existing)
}
