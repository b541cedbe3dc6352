/**
 * Writes and reads backups. A backup is a tar of `backup.json`, its SHA-256 in `sha256sum` format,
 * the state as one database file, keys, and bundles as tars or frames. `backup.json` lists the hash
 * of each file, which is verified both on writing and on reading.
 */
import { createReadStream, readFileSync } from 'node:fs'
import { chmod, mkdir, open, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { fsyncDir, writeAll } from '../../base/files/fsync.ts'
import { packTar, readTar } from '../../base/streams/tar.ts'
import type { StoredSnapshot } from '../../model/volumes/volume.ts'
import { describeSnapshot } from './file.ts'
import { pathOfSection, sections, statePath } from './sections.ts'
import type { TakenSnapshot } from './snapshots.ts'

/** Format 2 added trees, and format 3 `volumes`. All three are read. */
const formatVersion = 3
const headName = 'backup.json'
const checksumName = 'backup.json.sha256'
const bundlePattern = /^bundles\/(sha256-[0-9a-f]{64})\.(?:tar|tree)$/
const partPathPattern = /^(?:\w+\/)?\w[\w.-]*$/
/** Generous: the tar comes from the operator, so the limits only guard against mistakes. */
const unpackLimits = { bytesMax: 1024 ** 4, filesMax: 100_000 }
const headBytesMax = 256 * 2 ** 20

export interface BackupOrigin {
  /** The version of fnd that made the backup. */
  readonly version: string
  readonly clusterId: string
  readonly nodeId: number
  readonly createdMs: number
}

/** A file of the backup, streamed on demand because it may be larger than memory. */
export interface BackupPart {
  /** Relative to the data directory, such as `secrets.key`. */
  readonly path: string
  readonly bytes: number
  readonly sha256: string
  readonly chunks: () => AsyncIterable<Uint8Array>
  /** A file with the same content, which a thread can read by itself. */
  readonly localPath?: string
}

export interface BackupNotes {
  /** Hashes of bundles that functions refer to, and that no node had. */
  readonly missing: readonly string[]
  /** What else is left out. Each completes "the backup lacks". Older releases did not record it. */
  readonly gaps?: readonly string[]
  /** The entries of `gaps` that concern only one app, by the app's name. */
  readonly gapsByApp?: Readonly<Record<string, readonly string[]>>
  /** Snapshots that were taken after the state, by the id of their volume. */
  readonly volumes?: Readonly<Record<string, StoredSnapshot>>
  /** The ids of those `volumes` whose disk had no room for both the files and the snapshot. */
  readonly largeVolumes?: readonly string[]
}

export interface BackupHead extends BackupOrigin, BackupNotes {
  readonly format: number
  readonly index: number
  readonly term: number
  readonly files: readonly BackupFile[]
}

export type BackupFile = Omit<BackupPart, 'chunks' | 'localPath'>

export interface BackupContents {
  readonly head: BackupHead
  /** In the order of the head's `files`. */
  readonly parts: readonly BackupPart[]
  /** A part that throws `LostPartError` is left out, unless no cluster can start without it. */
  readonly mayLoseParts?: boolean
}

/** The source of a part has lost some of its content. */
export class LostPartError extends FndError {
  /** The source's name for what it has lost. */
  readonly objectName: string

  constructor(objectName: string, message: string) {
    super('offsite-failed', { message })
    this.objectName = objectName
  }
}

/** What was written. The head still lists the lost files. */
export interface ImportedBackup {
  readonly head: BackupHead
  readonly lost: readonly LostFile[]
}

export interface LostFile extends BackupFile {
  /** Absent for a file that only needs another lost one. */
  readonly lostObject?: string
}

/** A tar, or parts that need not be packed only to be unpacked again. */
export type BackupSource = AsyncIterable<Uint8Array> | BackupContents

/** A backup that has been found, and not yet read. */
export interface OpenedBackup {
  readonly read: () => BackupSource
  /** Only a point in a bucket has this. The head of its result lists only the wanted files. */
  readonly readFiles?: (isWanted: (file: BackupFile) => boolean) => BackupContents
}

/** Everything that the backup lacks. Each completes "the backup lacks". */
export function gapsOf({ gaps = [], missing }: BackupNotes): string[] {
  return [...gaps, ...missing.map(hash => `the code bundle:${hash}`)]
}

/** A small file, such as a key. */
export function partOfBytes(path: string, content: Uint8Array): BackupPart {
  const chunks = async function* () {
    yield content
  }
  return { path, bytes: content.length, sha256: sha256Of(content), chunks }
}

/** The tar that the bundle of this hash was made from. */
export function partOfBundle(
  hash: string,
  bytes: number,
  chunks: () => AsyncIterable<Uint8Array>,
): BackupPart {
  return { path: `bundles/${hash}.tar`, bytes, sha256: hash.slice('sha256-'.length), chunks }
}

/** A queued call's body that is stored as a file. */
export function partOfBody(
  hash: string,
  bytes: number,
  chunks: () => AsyncIterable<Uint8Array>,
): BackupPart {
  return { path: `bodies/${hash}`, bytes, sha256: hash, chunks }
}

/** The hash of the bundle that this file holds. Undefined for other files. */
export function bundleHashOf({ path }: BackupFile): string | undefined {
  return bundlePattern.exec(path)?.[1]
}

export function isTreePart({ path }: BackupFile): boolean {
  return path.endsWith('.tree')
}

export function describeBackup(
  snapshot: TakenSnapshot,
  origin: BackupOrigin,
  parts: readonly BackupPart[],
  notes: BackupNotes = { missing: [] },
): BackupContents {
  const { index, term, bytes, sha256, path: localPath } = snapshot
  const chunks = () => createReadStream(localPath)
  const all: BackupPart[] = [{ path: statePath, bytes, sha256, chunks, localPath }, ...parts]
  const files = all.map(part => ({ path: part.path, bytes: part.bytes, sha256: part.sha256 }))
  return { head: { ...origin, format: formatVersion, index, term, ...notes, files }, parts: all }
}

/**
 * Streams the backup. The snapshot and the parts' files must exist until they have been read. The
 * iteration throws if one fails its hash, so that a corrupt backup never looks complete.
 */
export async function* exportBackup({
  head,
  parts,
}: BackupContents): AsyncGenerator<Uint8Array, void, undefined> {
  const text = `${JSON.stringify(head, null, 2)}\n`
  const first = [
    partOfBytes(headName, Buffer.from(text)),
    partOfBytes(checksumName, Buffer.from(`${sha256Of(text)}  ${headName}\n`)),
  ]
  yield* packTar(
    [...first, ...parts].map(part => ({
      header: { name: part.path, mode: 0o600, size: part.bytes },
      content: () => verifyChunks(part),
    })),
  )
}

async function* verifyChunks({
  path,
  bytes,
  sha256,
  chunks,
}: BackupPart): AsyncGenerator<Uint8Array> {
  const hasher = new Bun.CryptoHasher('sha256')
  let seen = 0
  for await (const chunk of chunks()) {
    hasher.update(chunk)
    seen += chunk.length
    if (chunk.length > 0) yield chunk
  }
  if (seen === bytes && hasher.digest('hex') === sha256) return
  throw new FndError('backup-failed', { detail: `${path} on this node does not match its hash` })
}

/**
 * Unpacks a backup into `dir`, which must be empty, and checks every file in it. Rejects with
 * `FndError` `backup-invalid`, including for a backup from a newer fnd.
 */
export async function importBackup(source: BackupSource, dir: string): Promise<ImportedBackup> {
  const { head, lost } =
    'head' in source
      ? await writeParts(source, dir)
      : { head: await unpackTar(source, dir), lost: [] }
  const { index, term } = describeSnapshot(join(dir, statePath))
  if (index !== head.index || term !== head.term) {
    throw invalid(`the state's log index does not match ${headName}`)
  }
  return { head, lost }
}

/** Verifies the parts while it writes them. `dir` must not have them yet. */
export async function writeParts(
  { head, parts, mayLoseParts }: BackupContents,
  dir: string,
): Promise<ImportedBackup> {
  checkHead(head)
  const odd = parts.find(({ path }) => !partPathPattern.test(path))
  if (odd !== undefined) throw invalid(`${odd.path} is not a valid file name`)
  const dirs = new Set(parts.map(({ path }) => dirname(join(dir, path))))
  for (const one of dirs) await mkdir(one, { recursive: true, mode: 0o700 })
  const lost: LostFile[] = []
  for (const part of parts) {
    const path = join(dir, part.path)
    try {
      await using file = await open(path, 'wx', 0o600)
      for await (const chunk of verifyChunks(part)) await writeAll(file, chunk)
      await file.sync()
    } catch (cause) {
      if (!(cause instanceof LostPartError && mayLoseParts && isDispensable(part))) throw cause
      await rm(path)
      lost.push({ ...part, lostObject: cause.objectName })
    }
  }
  for (const one of dirs.add(dir)) await fsyncDir(one)
  return { head, lost }
}

export function isDispensable({ path }: BackupFile): boolean {
  return /^(?:packs|bundles|bodies)\//.test(path) || sections.map(pathOfSection).includes(path)
}

async function unpackTar(stream: AsyncIterable<Uint8Array>, dir: string): Promise<BackupHead> {
  const { unpack } = await import('../bundles/unpack.ts')
  const { files, entries } = await unpack(stream, dir, unpackLimits).catch(cause => {
    if ((cause as { code?: string }).code !== 'bundle-invalid') throw cause
    throw invalid((cause as FndError).detail ?? 'not a readable tar', cause)
  })
  const head = readHead(name => (files.has(name) ? readFileSync(join(dir, name)) : undefined))
  const found = new Map<string, BackupFile>()
  for (const { path, id, bytes = 0 } of entries) {
    // A file's id begins with the hash of what was written to it.
    if (id !== undefined) found.set(path, { path, bytes, sha256: id.slice(0, 64) })
  }
  checkFiles(head, found)
  for (const { path } of head.files) {
    await chmod(join(dir, path), 0o600)
    if (path.includes('/')) await chmod(join(dir, dirname(path)), 0o700)
  }
  for (const name of [headName, checksumName]) await rm(join(dir, name), { force: true })
  return head
}

/** Checks every file of a backup, and writes nothing. Rejects like `importBackup`. */
export async function verifyBackup(source: BackupSource): Promise<BackupHead> {
  const stream = 'head' in source ? exportBackup(source) : source
  const found = new Map<string, BackupFile>()
  const contents = new Map<string, Buffer>()
  const readAll = async (): Promise<void> => {
    for await (const { header, content } of readTar(stream)) {
      const { name: path, type, size: bytes } = header
      const hasher = new Bun.CryptoHasher('sha256')
      const isKept = [headName, checksumName].includes(path) && bytes <= headBytesMax
      const chunks: Uint8Array[] = []
      for await (const chunk of content) {
        hasher.update(chunk)
        if (isKept) chunks.push(chunk)
      }
      if (found.has(path)) throw new Error(`${path} appears twice`)
      if (type !== 'directory') found.set(path, { path, bytes, sha256: hasher.digest('hex') })
      if (isKept) contents.set(path, Buffer.concat(chunks))
    }
  }
  await readAll().catch(cause => {
    if ('syscall' in cause || cause instanceof FndError) throw cause
    throw invalid(`not a readable tar (${cause.message})`, cause)
  })
  const head = readHead(name => contents.get(name))
  checkFiles(head, found)
  return head
}

function checkFiles(head: BackupHead, found: ReadonlyMap<string, BackupFile>): void {
  const known = new Set([headName, checksumName, ...head.files.map(({ path }) => path)])
  for (const path of found.keys()) if (!known.has(path)) throw invalid(`${path} is not listed`)
  if (!known.has(statePath)) throw invalid('it holds no state')
  for (const { path, bytes, sha256 } of head.files) {
    const given = found.get(path)
    if (given === undefined) throw invalid(`${path} is missing`)
    if (given.bytes !== bytes || given.sha256 !== sha256) {
      throw invalid(`${path} does not match its hash`)
    }
  }
}

function readHead(read: (name: string) => Buffer | undefined): BackupHead {
  const [text, sum] = [read(headName)?.toString(), read(checksumName)?.toString()]
  if (text === undefined || sum === undefined) throw invalid(`it has no ${headName}`)
  if (sum !== `${sha256Of(text)}  ${headName}\n`) {
    throw invalid(`${headName} does not match its hash`)
  }
  return checkHead(parseHead(text))
}

function checkHead(head: BackupHead): BackupHead {
  if (![1, 2, formatVersion].includes(head.format)) {
    throw invalid(`its format is ${head.format}, this fnd knows ${formatVersion}; use a newer fnd`)
  }
  const hasFileLists = Array.isArray(head.files) && Array.isArray(head.missing)
  if (!hasFileLists) throw invalid(`${headName} does not list its files`)
  return head
}

function parseHead(text: string): BackupHead {
  try {
    return JSON.parse(text)
  } catch (cause) {
    throw invalid(`${headName} is not valid JSON`, cause)
  }
}

function sha256Of(bytes: Uint8Array | string): string {
  return new Bun.CryptoHasher('sha256').update(bytes).digest('hex')
}

function invalid(detail: string, cause?: unknown): FndError {
  return new FndError('backup-invalid', { detail, cause })
}
