/**
 * Unpacks a bundle's tar into an empty directory, and hashes each file. The archive is untrusted:
 * only regular files, directories and links below the root are created, each once, with fixed
 * modes. Everything is durable when this returns.
 */

import { constants } from 'node:fs'
import { chmod, type FileHandle, mkdir, open, symlink } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import { FndError } from '../../base/errors.ts'
import { fsyncDir, writeAll } from '../../base/files/fsync.ts'
import { joinChunks } from '../../base/streams/adapters.ts'
import { type ReadEntry, readTar } from '../../base/streams/tar.ts'
import { entryPath, isLinkInside, isOuterLink } from '../../model/manifests/manifest.ts'
import { invalid, objectId, type TreeEntry } from './trees/entries.ts'

export interface BundleLimits {
  /** Size limit of the tar, and so of the unpacked files. */
  readonly bytesMax: number
  /** Files and directories. */
  readonly filesMax: number
  /**
   * For the archive of a tree. Code may link to the host's programs, and mounted files to any path
   * of their container.
   */
  readonly allowedLinks?: 'system' | 'all'
  /** The tree comes from another node or a backup, so rules of later releases do not apply. */
  readonly wasAccepted?: boolean
  /** Throws `CliError` for a path that this machine cannot store. */
  readonly checkName?: (path: string) => void
}

export interface UnpackResult {
  /** The unpacked files by path. */
  readonly files: ReadonlyMap<string, { readonly isExecutable: boolean; readonly bytes: number }>
  /** Everything that was created, to compare the directory with later. */
  readonly entries: readonly TreeEntry[]
}

/**
 * Bytes of an archive that are neither contents nor one header for each entry: extended headers
 * and the padding at the end. The library holds an extended header in memory, so it is bounded.
 */
const overheadBytesMax = 2 * 1024 * 1024
const headerBytesMax = 4096
const tooMuchHeaderData = 'the tar has too much header data'

/** `tarHasher` gets the bytes of the whole tar. */
export async function unpack(
  stream: AsyncIterable<Uint8Array>,
  dir: string,
  limits: BundleLimits,
  tarHasher?: Bun.CryptoHasher,
): Promise<UnpackResult> {
  const unpacker = new Unpacker(dir, limits)
  await unpacker.run(stream, tarHasher)
  return { files: unpacker.files, entries: unpacker.entries }
}

class Unpacker {
  readonly files = new Map<string, { isExecutable: boolean; bytes: number }>()
  readonly entries: TreeEntry[] = []
  readonly #dirs = new Set<string>([''])
  /** Pending fsyncs of written files. */
  readonly #syncing: Promise<void>[] = []
  /** Link targets by path. */
  readonly #links = new Map<string, string>()
  readonly #root: string
  readonly #limits: BundleLimits
  #bytes = 0
  #contentBytes = 0
  #entries = 0

  constructor(root: string, limits: BundleLimits) {
    this.#root = root
    this.#limits = limits
  }

  async run(stream: AsyncIterable<Uint8Array>, hasher?: Bun.CryptoHasher): Promise<void> {
    try {
      for await (const entry of readTar(this.#hashAndLimit(stream, hasher)))
        await this.#unpackEntry(entry)
    } catch (cause) {
      await Promise.allSettled(this.#syncing)
      throw asFndError(cause)
    }
    await this.#waitForSyncs()
    // Links are made last, so that nothing is written through one.
    for (const [path, target] of this.#links) await symlink(target, join(this.#root, path))
    // Children before parents, so that no durable directory refers to a missing entry.
    const depthOf = (dir: string) => (dir === '' ? 0 : dir.split('/').length)
    const byDepth = Object.entries(Object.groupBy(this.#dirs, depthOf))
    for (const [, dirs = []] of byDepth.sort(([a], [b]) => Number(b) - Number(a))) {
      for (let at = 0; at < dirs.length; at += syncsMax) {
        const batch = dirs.slice(at, at + syncsMax)
        await Promise.all(batch.map(dir => fsyncDir(join(this.#root, dir))))
      }
    }
  }

  /** Rejects if an fsync failed. */
  async #waitForSyncs(): Promise<void> {
    const settled = await Promise.allSettled(this.#syncing.splice(0))
    const failed = settled.find(one => one.status === 'rejected')
    if (failed !== undefined) throw asFndError(failed.reason)
  }

  async *#hashAndLimit(
    stream: AsyncIterable<Uint8Array>,
    hasher: Bun.CryptoHasher | undefined,
  ): AsyncGenerator<Uint8Array> {
    for await (const chunk of stream) {
      this.#bytes += chunk.length
      if (this.#bytes > this.#limits.bytesMax) {
        throw new FndError('bundle-too-large', {
          detail: `at most ${this.#limits.bytesMax} bytes`,
        })
      }
      hasher?.update(chunk)
      // Split up, so that the overhead is checked often however large the input chunks are.
      for (let at = 0; at < chunk.length; at += chunkBytes) {
        yield chunk.subarray(at, at + chunkBytes)
        this.#checkOverhead(at + chunkBytes - chunk.length)
      }
    }
  }

  #checkOverhead(ahead: number): void {
    // The library buffers a few chunks that it has not parsed yet.
    const slack = overheadBytesMax + this.#entries * headerBytesMax + 16 * chunkBytes
    const seen = this.#bytes + Math.min(ahead, 0)
    if (seen - this.#contentBytes > slack) throw invalid(tooMuchHeaderData)
  }

  async #unpackEntry({ header, content }: ReadEntry): Promise<void> {
    this.#entries += 1
    if (this.#entries > this.#limits.filesMax) {
      throw new FndError('bundle-too-large', { detail: `at most ${this.#limits.filesMax} files` })
    }
    const path = entryPath(header.name)
    const quotedName = JSON.stringify(header.name.slice(0, 200))
    if (path === undefined) throw invalid(`the path ${quotedName} does not stay inside the bundle`)
    this.#limits.checkName?.(path)
    if (header.type === 'directory') return this.#makeDir(path, quotedName)
    if (header.type === 'symlink') return this.#addLink(path, header.linkname ?? '', quotedName)
    if (header.type !== 'file') {
      throw invalid(
        `${quotedName} is a ${header.type ?? 'tar entry of unknown type'}, not a plain file`,
      )
    }
    if (path === '' || header.name.endsWith('/'))
      throw invalid(`${quotedName} is not a valid file name`)
    await this.#claimPath(path, quotedName)
    this.#contentBytes += header.size
    const isExecutable = (header.mode & 0o111) !== 0
    this.files.set(path, { isExecutable, bytes: header.size })
    const mode = isExecutable ? 0o555 : 0o444
    const hasher = new Bun.CryptoHasher('sha256')
    const file = await writeEntry(join(this.#root, path), content, hasher)
    const id = objectId(hasher.digest('hex'), isExecutable)
    this.entries.push({ path, id, bytes: header.size })
    const syncing = syncAndClose(file, mode)
    syncing.catch(() => undefined)
    this.#syncing.push(syncing)
    if (this.#syncing.length >= syncsMax) await this.#waitForSyncs()
  }

  async #claimPath(path: string, quotedName: string): Promise<void> {
    const exists = this.files.has(path) || this.#dirs.has(path) || this.#links.has(path)
    if (exists) throw invalid(`${quotedName} appears twice`)
    await this.#makeDir(parent(path), quotedName)
  }

  async #addLink(path: string, target: string, quotedName: string): Promise<void> {
    const { allowedLinks } = this.#limits
    const isAllowed =
      allowedLinks === 'all' || (allowedLinks === 'system' && !isOuterLink(path, target))
    if (path === '' || !(isAllowed || isLinkInside(path, target))) {
      throw invalid(`${quotedName} links to something outside of the bundle`)
    }
    await this.#claimPath(path, quotedName)
    this.#links.set(path, target)
    this.entries.push({ path, target })
  }

  async #makeDir(path: string, quotedName: string): Promise<void> {
    if (this.#dirs.has(path)) return
    if (this.files.has(path) || this.#links.has(path))
      throw invalid(`${quotedName} is below a file`)
    await this.#makeDir(parent(path), quotedName)
    if (this.#dirs.size > this.#limits.filesMax) {
      throw new FndError('bundle-too-large', { detail: `at most ${this.#limits.filesMax} files` })
    }
    await mkdir(join(this.#root, path))
    await chmod(join(this.#root, path), 0o755)
    this.#dirs.add(path)
    this.entries.push({ path })
  }
}

const chunkBytes = 64 * 1024
const writeBytes = 512 * 1024
/** Concurrent fsyncs. A disk completes many almost as fast as one. */
const syncsMax = 32

/** Writes a file, and returns it still open. */
async function writeEntry(
  path: string,
  content: AsyncIterable<Uint8Array>,
  hasher: Bun.CryptoHasher,
): Promise<FileHandle> {
  const flags = constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL | constants.O_NOFOLLOW
  const file = await open(path, flags, 0o600)
  let writing = Promise.resolve()
  try {
    for await (const chunk of joinChunks(content, writeBytes)) {
      hasher.update(chunk)
      await writing
      // The next chunk is read and hashed meanwhile, and then reports a failure.
      writing = writeAll(file, chunk)
      writing.catch(() => undefined)
    }
    await writing
    return file
  } catch (cause) {
    await Promise.allSettled([writing])
    await file.close()
    throw cause
  }
}

async function syncAndClose(file: FileHandle, mode: number): Promise<void> {
  try {
    // The mode passed to `open` would be reduced by the umask.
    await file.chmod(mode)
    await file.sync()
  } finally {
    await file.close()
  }
}

function parent(path: string): string {
  const dir = dirname(path)
  return dir === '.' ? '' : dir
}

/** Errors of the file system have a code; all others come from the tar library. */
function asFndError(cause: unknown): unknown {
  if (cause instanceof FndError || cause instanceof CliError) return cause
  const { code, message, syscall } = cause as NodeJS.ErrnoException
  if (code === 'ENOSPC' || code === 'EDQUOT') return new FndError('disk-full', { cause })
  if (message === 'Header exceeds max size') return invalid(tooMuchHeaderData)
  const isArchiveError =
    syscall === undefined && (code === undefined || code === 'ERR_STREAM_PREMATURE_CLOSE')
  if (!isArchiveError) return cause
  return new FndError('bundle-invalid', { detail: `not a readable tar (${message})`, cause })
}
