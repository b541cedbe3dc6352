/** What an import and an export have in common at the terminal. */
import { CliError } from '../../../base/cli-error.ts'
import { countOf } from '../../../base/format.ts'
import type { Bytes } from '../../../store/redis/codec.ts'
import type { Session } from '../../session.ts'
import { Copier, type CopyOptions, type Counts, noCounts } from './copier.ts'
import { FileLoader, FileSource } from './file-loader.ts'
import { ErrorReply, type OpenDatabase, type Send } from './resp.ts'
import type { Source } from './source.ts'

const signals = ['SIGHUP', 'SIGINT', 'SIGTERM'] as const
const shownKeyBytes = 200

/** Quotes a name as redis-cli reads it, and adds its database unless that is 0. */
export function quoteKey(key: Bytes, database: number): string {
  const escaped = key
    .slice(0, shownKeyBytes)
    .replace(/[^ -~]|["\\]/g, byte => `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`)
  const quoted = `"${escaped}"${key.length > shownKeyBytes ? '...' : ''}`
  return database === 0 ? quoted : `${quoted} in database ${database}`
}

export function describeCounts({ replaced, kept, vanished }: Counts): string[] {
  return [
    replaced > 0 && `replaced ${countOf(replaced, 'key')} that the app had`,
    kept > 0 && `kept ${countOf(kept, 'key')} that the app had`,
    vanished > 0 && `${countOf(vanished, 'key')} expired or got deleted meanwhile`,
  ].filter(line => line !== false)
}

export function warnOfChanges(
  { terminal }: Session,
  name: string,
  hasChanged: boolean | undefined,
): void {
  if (hasChanged === false) return
  terminal.note(
    hasChanged
      ? `warning: ${name} was written to meanwhile, so the keys are from different moments and new ones may be missing; for an exact copy, stop its writers and copy again`
      : `note: cannot tell whether ${name} was written to meanwhile; the copy is exact only if it was not`,
  )
}

export function rethrowForUser(cause: unknown): never {
  if (!(cause instanceof ErrorReply)) throw cause
  throw new CliError('failed', `Redis refused a command: ${cause.message}`, { cause })
}

/** The copy of one database. */
export interface DatabaseCopy {
  /** The number in the target. */
  readonly database: number
  readonly source: Source | FileSource
  readonly target: Send
}

/** Selects every database on both sides, so that a refusal comes before the first key is copied. */
export async function planCopies(
  source: Source,
  sides: { readonly from: OpenDatabase; readonly to: OpenDatabase },
  databases = source.databases,
): Promise<DatabaseCopy[]> {
  const copies: DatabaseCopy[] = []
  for (const database of databases) {
    const send = await sides.from(database)
    copies.push({ database, source: source.through(send), target: await sides.to(database) })
  }
  return copies
}

export interface CopyRun extends Pick<CopyOptions, 'existing'> {
  readonly copies: readonly DatabaseCopy[]
  /** Gets the key as `quoteKey` shows it. */
  readonly onFailure: (key: string, reason: string) => void
  readonly verb: 'imported' | 'exported'
  /** Called if the copy fails or is interrupted. */
  readonly onStop?: (counts: Counts) => void
}

/** Copies the keys, and shows the progress. */
export async function runCopy(
  { terminal }: Session,
  { verb, onStop, onFailure, copies, existing }: CopyRun,
): Promise<Counts> {
  using interrupt = catchInterrupt()
  const counts = noCounts()
  for (const { database, source, target } of copies) {
    const options = {
      target,
      existing,
      signal: interrupt.signal,
      onFailure: (key: Bytes, reason: string) => onFailure(quoteKey(key, database), reason),
      onProgress: ({ copied }: Counts) => terminal.progress(`${verb} ${countOf(copied, 'key')}`),
    }
    const copier =
      source instanceof FileSource
        ? new FileLoader(source, options, counts)
        : new Copier({ ...options, source }, counts)
    await copier.run().catch((cause: unknown) => {
      onStop?.(counts)
      rethrowForUser(cause)
    })
  }
  return counts
}

/** Lets the copy clean up after the first Ctrl-C. A second one ends the process. */
function catchInterrupt(): { readonly signal: AbortSignal } & Disposable {
  const controller = new AbortController()
  const release = () => {
    for (const name of signals) process.off(name, abort)
  }
  const abort = () => {
    release()
    controller.abort(new CliError('failed', 'the copy was interrupted'))
  }
  for (const name of signals) process.on(name, abort)
  return { signal: controller.signal, [Symbol.dispose]: release }
}
