/** `fnd redis export`. It writes commands and no RDB file, which a hosted Redis could not load. */
import { statSync } from 'node:fs'
import { open, rename, rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import { CliError } from '../../../base/cli-error.ts'
import { fsyncDirSync } from '../../../base/files/fsync.ts'
import { countOf } from '../../../base/format.ts'
import { shellQuote } from '../../../base/text.ts'
import type { Session } from '../../session.ts'
import { openAppKeys } from './app-keys.ts'
import { utf8Bytes } from './connection.ts'
import type { Counts } from './copier.ts'
import { marks } from './export-file.ts'
import { describeCounts, quoteKey, runCopy, warnOfChanges } from './reporting.ts'
import { encodeCommand } from './resp.ts'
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

async function writeExport(session: Session, source: Source, write: Write): Promise<Counts> {
  await write(Buffer.from(encodeCommand(['ECHO', marks.start])))
  const counts = await writeKeys(session, source, write)
  await write(Buffer.from(encodeCommand(['ECHO', marks.end])))
  return counts
}

function writeKeys(session: Session, source: Source, write: Write): Promise<Counts> {
  /** After a write that failed in part, nothing may follow. */
  let written = Promise.resolve()
  return runCopy(session, {
    verb: 'exported',
    source,
    async target(commands) {
      written = written.then(() =>
        write(Buffer.from(commands.map(encodeCommand).join(''), 'latin1')),
      )
      await written
      return []
    },
    existing: 'refuse',
    onFailure(key, reason) {
      throw new CliError('failed', `cannot export ${quoteKey(key)}: ${reason}`)
    },
  })
}

export async function exportKeys(
  session: Session,
  app: string,
  path: string,
  flags: ExportFlags,
): Promise<void> {
  const { terminal } = session
  checkDestination(session, path, flags)
  const send = await openAppKeys(session.client, app)
  const source = await Source.ofApp(send, utf8Bytes(flags.match ?? '*'))
  const fill = (write: Write) => writeExport(session, source, write)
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
