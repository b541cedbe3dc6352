/** `fnd redis export`. It writes commands and no RDB file, which a hosted Redis could not load. */

import { statSync } from 'node:fs'
import { open, rename, rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import { CliError } from '../../../base/cli-error.ts'
import { fsyncDirSync } from '../../../base/files/fsync.ts'
import { countOf } from '../../../base/format.ts'
import { shellQuote } from '../../../base/text.ts'
import type { Args } from '../../../redis/types.ts'
import type { Session } from '../../session.ts'
import { openAppKeys } from './app-keys.ts'
import { utf8Bytes } from './connection.ts'
import type { Counts } from './copier.ts'
import { marks } from './export-file.ts'
import { describeCounts, planCopies, runCopy, warnOfChanges } from './reporting.ts'
import { encodeCommand, type OpenDatabase } from './resp.ts'
import { Source } from './source.ts'

export interface ExportFlags {
  readonly match?: string
  readonly force?: boolean
}

type Write = (bytes: Buffer) => Promise<void>

function checkDestination({ terminal }: Session, path: string, { force }: ExportFlags): void {
  if (path === '-') {
    if (!terminal.isOutTty) return
    throw new CliError('usage', 'the export is binary', { hint: 'name a file, or use a pipe' })
  }
  // A URL may hold a password, which the errors about files would repeat.
  if (path.includes('://')) {
    throw new CliError('usage', 'the destination must be a file, not a URL', {
      hint: 'to copy into a Redis, run: fnd redis export <app> - | redis-cli -u <url> --pipe',
    })
  }
  const found = statSync(path, { throwIfNoEntry: false })
  if (found === undefined) return
  if (!found.isFile()) throw new CliError('usage', `${path} is not a regular file`)
  if (!force) throw new CliError('usage', `${path} exists`, { hint: 'replace it with --force' })
}

/** The file gets its name once it is complete and durable. Only its owner can read it. */
async function saveFile<T>(path: string, fill: (write: Write) => Promise<T>): Promise<T> {
  const draft = `${path}.${process.pid}.part`
  const fail = (cause: NodeJS.ErrnoException): never => {
    throw new CliError('failed', `cannot write ${path}: ${cause.message}`, { cause })
  }
  const file = await open(draft, 'ax', 0o600).catch(fail)
  try {
    const result = await fill(bytes => file.appendFile(bytes).catch(fail))
    await file.sync().catch(fail)
    await file.close()
    await rename(draft, path).catch(fail)
    fsyncDirSync(dirname(path))
    return result
  } catch (cause) {
    await file.close()
    await rm(draft, { force: true })
    throw cause
  }
}

/** Databases of a file. It has a `SELECT` only where the database changes. */
function openFile(write: Write): OpenDatabase {
  /** After a write that failed in part, nothing may follow. */
  let written = Promise.resolve()
  let selected = 0
  return async database => async commands => {
    if (commands.length === 0) return []
    const select: Args[] = database === selected ? [] : [['SELECT', String(database)]]
    selected = database
    const text = [...select, ...commands].map(encodeCommand).join('')
    written = written.then(() => write(Buffer.from(text, 'latin1')))
    await written
    return []
  }
}

async function writeExport(
  session: Session,
  source: Source,
  from: OpenDatabase,
  write: Write,
): Promise<Counts> {
  const to = openFile(write)
  const copies = await planCopies(source, { from, to })
  // The file ends in database 0, where another export that is appended to it must begin.
  const frame = await to(0)
  await frame([['ECHO', marks.start]])
  const counts = await runCopy(session, {
    verb: 'exported',
    copies,
    existing: 'refuse',
    onFailure(key, reason) {
      throw new CliError('failed', `cannot export ${key}: ${reason}`)
    },
  })
  await frame([['ECHO', marks.end]])
  return counts
}

export async function exportKeys(
  session: Session,
  app: string,
  path: string,
  flags: ExportFlags,
): Promise<void> {
  const { terminal } = session
  checkDestination(session, path, flags)
  const from = await openAppKeys(session.client, app)
  const source = await Source.ofApp(await from(0), utf8Bytes(flags.match ?? '*'))
  const fill = (write: Write) => writeExport(session, source, from, write)
  const counts = await (path === '-' ? fill(bytes => terminal.write(bytes)) : saveFile(path, fill))
  const hasChanged = await source.hasChanged()
  warnOfChanges(session, app, hasChanged)
  const { copied, vanished } = counts
  const lines = [`exported ${countOf(copied, 'key')} of ${app}`, ...describeCounts(counts)]
  if (path === '-') return terminal.note(lines.join('\n'))
  await session.print({ file: path, copied, vanished, source_changed: hasChanged ?? null }, () =>
    [
      ...lines,
      `load them with: redis-cli -u <url> --pipe < ${shellQuote(path)}`,
      `or into an app: fnd redis import <app> ${shellQuote(path)}`,
    ].join('\n'),
  )
}
