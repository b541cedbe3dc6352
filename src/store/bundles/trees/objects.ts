/** Writes, reads and removes objects. Runs in a disk thread. */
import {
  closeSync,
  constants,
  existsSync,
  fchmodSync,
  fstatSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statfsSync,
  statSync,
  writeSync,
} from 'node:fs'
import { FndError } from '../../../base/errors.ts'
import { hashFile } from '../../../base/files/hash-file.ts'
import { indexBytesMax, invalid, parsePage, parseRoot, rootBytesMax, rootIdOf } from './entries.ts'
import { blockBytesMax, type Part, partsOf, releaseBuffers } from './frames.ts'
import { draftPrefix, type Layout } from './layout.ts'

/** A large object has this suffix until all of it has arrived. */
const partial = '.part'
export const diskBlockBytes = 4096

export function modeOf(id: string): number {
  return id.endsWith('x') ? 0o755 : 0o644
}

export function sizeOf(layout: Layout, id: string): number | undefined {
  return statSync(layout.object(id), { throwIfNoEntry: false })?.size
}

export function isIntact(layout: Layout, id: string): boolean {
  return id.startsWith(hashFile(layout.object(id)).sha256)
}

/** Throws `FndError` `disk-full` unless `bytes` fit and leave `freeBytesMin`. */
export function checkSpace(layout: Pick<Layout, 'dir'>, bytes: number, freeBytesMin: number): void {
  const { bavail, bsize } = statfsSync(layout.dir)
  const lackingMb = Math.ceil((bytes + freeBytesMin - bavail * bsize) / 1e6)
  if (lackingMb <= 0) return
  throw new FndError('disk-full', { detail: `the bundle needs ${lackingMb} MB more` })
}

/** Stores the objects of a block without flushing them. Returns the block's size. */
export function writeBlock(layout: Layout, compressed: Uint8Array, freeBytesMin: number): number {
  // Loading this module takes a third of the start of a disk thread, and most never need it.
  const { zstdDecompressSync } = process.getBuiltinModule('node:zlib')
  let block: Buffer
  try {
    block = zstdDecompressSync(compressed, {
      maxOutputLength: blockBytesMax,
      chunkSize: blockBytesMax,
    })
  } catch {
    throw invalid(`a frame is not zstd, or holds more than ${blockBytesMax} bytes`)
  }
  const parts = [...partsOf(block)]
  checkSpace(layout, block.length + parts.length * diskBlockBytes, freeBytesMin)
  for (const part of parts) {
    if (part.data.length === part.objectBytes) writeWhole(layout.object(part.id), part)
    else writePart(layout.object(part.id), part)
  }
  return block.length
}

function writeWhole(path: string, part: Part): void {
  if (!part.id.startsWith(Bun.SHA256.hash(part.data, 'hex'))) throw mismatch(part.id)
  try {
    writeAt(path, constants.O_EXCL, part)
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code === 'EEXIST') return
    rmSync(path, { force: true })
    throw cause
  }
}

/** Concurrent uploads of one object write the same bytes, and the first to finish names it. */
function writePart(path: string, part: Part): void {
  if (existsSync(path)) return
  const draft = path + partial
  if (part.offset > (statSync(draft, { throwIfNoEntry: false })?.size ?? 0)) {
    throw invalid(`a part of object ${part.id} is missing`)
  }
  writeAt(draft, 0, part)
  releaseBuffers(part.offset, part.data.length)
  if (part.offset + part.data.length < part.objectBytes) return
  if (part.id.startsWith(hashFile(draft).sha256)) return renameSync(draft, path)
  rmSync(draft)
  throw mismatch(part.id)
}

function writeAt(path: string, flags: number, { id, offset, data }: Part): void {
  const fd = openSync(path, constants.O_WRONLY | constants.O_CREAT | flags, 0o600)
  try {
    // The mode passed to `open` would be reduced by the umask.
    fchmodSync(fd, modeOf(id))
    for (let at = 0; at < data.length;) at += writeSync(fd, data, at, data.length - at, offset + at)
  } finally {
    closeSync(fd)
  }
}

function mismatch(id: string): FndError {
  return new FndError('bundle-hash-mismatch', { detail: `object ${id}` })
}

/** Throws `FndError` if the object has more than `bytesMax`. */
export function readText(layout: Layout, id: string, bytesMax: number): string {
  const fd = openSync(layout.object(id), 'r')
  try {
    if (fstatSync(fd).size > bytesMax) throw invalid('its index or fnd.json is too large')
    return readFileSync(fd, 'utf8')
  } finally {
    closeSync(fd)
  }
}

export function pagesOf(layout: Layout, hash: string): string[] {
  return parseRoot(readText(layout, rootIdOf(hash), rootBytesMax))
}

/**
 * Removes the objects that no tree and no upload lists. Only those of trees have been flushed, so
 * after a start or a failed write (`isSuspect`) those of uploads are hashed again.
 */
export function sweep(layout: Layout, isSuspect: boolean): void {
  for (const name of readdirSync(layout.dir).filter(one => one.startsWith(draftPrefix))) {
    rmSync(`${layout.dir}/${name}`, { recursive: true, force: true })
  }
  const stored = listedBy(layout, layout.list())
  const pending = listedBy(layout, readdirSync(layout.pending))
  for (const name of readdirSync(layout.objects)) {
    if (stored.has(name)) continue
    const isWanted = pending.has(isSuspect ? name : name.replace(partial, ''))
    if (!isWanted || (isSuspect && !isIntact(layout, name))) rmSync(layout.object(name))
  }
}

function listedBy(layout: Layout, hashes: readonly string[]): Set<string> {
  const pages = new Set(hashes.flatMap(hash => ifReadable(() => pagesOf(layout, hash))))
  const ids = new Set([...hashes.map(rootIdOf), ...pages])
  for (const page of pages) {
    for (const { id } of ifReadable(() => parsePage(readText(layout, page, indexBytesMax)))) {
      if (id !== undefined) ids.add(id)
    }
  }
  return ids
}

/** The index of an upload may be incomplete or invalid. */
export function ifReadable<T>(read: () => T[]): T[] {
  try {
    return read()
  } catch (cause) {
    if (cause instanceof FndError || (cause as NodeJS.ErrnoException).code === 'ENOENT') return []
    throw cause
  }
}
