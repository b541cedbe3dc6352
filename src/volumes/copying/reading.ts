/**
 * Gets data out of a volume without a temporary copy: from the packs of a snapshot or, if the disk
 * has no room for a snapshot, from the directory itself while its app is stopped.
 */

import { lstatSync } from 'node:fs'
import { join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { findLogSuffixes, sqliteLogSuffixes } from '../../base/files/sqlite-file.ts'
import { disposeAfter } from '../../base/streams/dispose-after.ts'
import { endWhenStalled } from '../../base/streams/stalled-reader.ts'
import type { TarEntry } from '../../base/streams/tar.ts'
import { nextSnapshotNumber, routine, type StoredSnapshot } from '../../model/volumes/volume.ts'
import type { ExcerptEntry } from '../disk/excerpt.ts'
import { partBytes } from '../disk/format.ts'
import type { NodeVolumes } from '../node-volumes.ts'
import { entriesOfPath, exactFields, nameFields, packEntries } from './archive.ts'

export interface Selection {
  /** The path as names below `files`. */
  readonly names: readonly string[]
  /** The name that the path gets in the tar. */
  readonly topName: string
  /** Whether to include the log files of a SQLite database after the database itself. */
  readonly withLogs: boolean
}

/** A snapshot whose packs are read from the live files. The app is stopped until its disposal. */
export interface UnwrittenSnapshot extends AsyncDisposable {
  readonly snapshot: StoredSnapshot
  readPack(hash: string): AsyncIterable<Uint8Array>
}

const sliceBytes = 256 * 1024

/** Undefined if the snapshot has no such path. */
export async function tarOfSnapshot(
  { dirs, deps }: NodeVolumes,
  snapshot: StoredSnapshot,
  { names, topName, withLogs }: Selection,
): Promise<AsyncIterable<Uint8Array> | undefined> {
  const { packs } = deps
  await using held = new AsyncDisposableStack()
  held.use(packs.keep(Object.keys(snapshot.packs)))
  for (const hash of Object.keys(snapshot.packs)) await packs.ensure(hash)
  const source = { dir: held.use(dirs.scratch()).dir, packsDir: packs.dir, root: snapshot.root }
  const top = Buffer.from(`/${names.join('/')}`).toString('latin1')
  const logs = withLogs ? sqliteLogSuffixes.map(suffix => top + suffix) : []
  if (!(await dirs.run('indexExcerpt', source, top, logs))) return undefined
  const nameOf = (path: string) =>
    Buffer.concat([Buffer.from(topName), Buffer.from(path.slice(top.length), 'latin1')])
  const reader: ExcerptReader = {
    entriesAfter: path => dirs.run('readExcerpt', source, path),
    part: (path, number) => dirs.run('readExcerptPart', source, path, number),
  }
  return disposeAfter(packEntries(entriesOfExcerpt(reader, nameOf)), held.move())
}

/** On the home. Undefined if the directory has no such path. */
export async function tarOfDirectory(
  service: NodeVolumes,
  name: string,
  { names, topName, withLogs }: Selection,
): Promise<AsyncIterable<Uint8Array> | undefined> {
  const home = await service.homeOf(name)
  const files = join(service.dirs.dirOf(home.first), 'files')
  // The first check avoids stopping the app for a mistyped path. Only the second, made while the
  // app is stopped, can be trusted.
  if (!existsWithoutLinks(files, names)) return undefined
  await using held = new AsyncDisposableStack()
  held.use(await home.stopForReading())
  if (!existsWithoutLinks(files, names)) return undefined
  const path = join(files, ...names)
  const suffixes = withLogs ? findLogSuffixes(path) : []
  const entries = async function* (): AsyncGenerator<TarEntry> {
    for (const suffix of ['', ...suffixes]) {
      yield* entriesOfPath(Buffer.from(path + suffix), topName + suffix)
    }
    // A forced move, or the deletion of the volume, does not wait for its readers.
    if (home.volume === undefined) throw new FndError('volume-changed')
  }
  const tar = disposeAfter(packEntries(entries()), held.move())
  return endWhenStalled(service.deps.cluster.clock, tar)
}

/**
 * Runs on the home. A backup lists the hashes of its packs before their content, so the files are
 * read twice: now, and again in `readPack`.
 */
export async function takeUnwrittenSnapshot(
  service: NodeVolumes,
  name: string,
): Promise<UnwrittenSnapshot> {
  const { dirs, users, deps } = service
  const home = await service.homeOf(name)
  await using held = new AsyncDisposableStack()
  const { dir } = held.use(dirs.scratch())
  held.use(await home.stopForReading())
  const atMs = deps.cluster.clock.nowMs()
  const files = join(dirs.dirOf(home.first), 'files')
  const captured = await dirs.run('captureUnwritten', files, dir, users.settingsOf(name).limitBytes)
  if (home.volume === undefined) throw new FndError('volume-changed')
  const number = nextSnapshotNumber(home.volume)
  const kept = held.move()
  return {
    snapshot: { ...captured, number, atMs, reason: routine, pauseMs: 0 },
    async *readPack(hash) {
      const bytes = captured.packs[hash] ?? 0
      yield* slicesOf(await dirs.run('readUnwrittenPack', files, join(dir, hash), bytes))
    },
    [Symbol.asyncDispose]: () => kept.disposeAsync(),
  }
}

export interface ExcerptReader {
  entriesAfter(path: string): Promise<ExcerptEntry[]>
  part(path: string, number: number): Promise<Uint8Array>
}

export async function* entriesOfExcerpt(
  reader: ExcerptReader,
  nameOf: (path: string) => Buffer,
  { isExact = false } = {},
): AsyncGenerator<TarEntry> {
  const contentOf = async function* ({ path, attributes, firstPart }: ExcerptEntry) {
    yield* slicesOf(firstPart)
    for (let number = 1; number * partBytes < (attributes.bytes ?? 0); number++) {
      yield* slicesOf(await reader.part(path, number))
    }
  }
  for (let afterPath: string | undefined = ''; afterPath !== undefined;) {
    const batch: ExcerptEntry[] = await reader.entriesAfter(afterPath)
    for (const entry of batch) {
      const { type, mode, uid, gid, modifiedMs, bytes: size = 0, target } = entry.attributes
      const header = {
        ...nameFields(
          nameOf(entry.path),
          target === undefined ? undefined : Buffer.from(target, 'latin1'),
          isExact ? exactFields(uid, gid, mode) : {},
        ),
        mode: mode & 0o777,
        mtime: new Date(modifiedMs),
      }
      if (type === 'file') yield { header: { ...header, size }, content: () => contentOf(entry) }
      else if (type === 'directory') yield { header: { ...header, type } }
      else yield { header: { ...header, type: 'symlink' } }
    }
    afterPath = batch.at(-1)?.path
  }
}

/**
 * Splits data into small chunks, because streams count their buffers in chunks, and hash each chunk
 * on the event loop.
 */
function* slicesOf(data: Uint8Array): Generator<Uint8Array> {
  for (let at = 0; at < data.length; at += sliceBytes) yield data.subarray(at, at + sliceBytes)
}

/** Whether the path exists with no link on the way. Only the last name may itself be a link. */
function existsWithoutLinks(files: string, names: readonly string[]): boolean {
  return names.every((_, index) => {
    const stats = lstatSync(join(files, ...names.slice(0, index + 1)), { throwIfNoEntry: false })
    return stats !== undefined && (index === names.length - 1 || stats.isDirectory())
  })
}
