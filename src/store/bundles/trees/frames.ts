/**
 * How objects travel between clients, nodes and backups. A frame is a 32-bit length and a block
 * compressed with zstd. A block is a series of parts: a header, and a range of one object.
 */
import { closeSync, openSync, readSync } from 'node:fs'
import { FndError } from '../../../base/errors.ts'
import type { SizedFile } from '../../../base/files/hash-file.ts'
import { invalid, objectId } from './entries.ts'

export const blockBytesMax = 2 * 2 ** 20
/** Data that does not compress grows a little. */
const frameBytesMax = blockBytesMax + 64 * 1024
/** SHA-256 (32), whether executable (1), the object's size (6), offset (6) and length (4). */
const headerBytes = 49
export const compression = { level: 1 } as const

export type ObjectContent = Uint8Array | SizedFile

/** A position in a list of objects. */
export interface Cursor {
  readonly at: number
  readonly offset: number
}

export interface Part {
  readonly id: string
  readonly objectBytes: number
  readonly offset: number
  readonly data: Uint8Array
}

/** What a store lacks of a tree. No ids: the tree is complete and durable. */
export interface Missing {
  /** Only the first of them, if there are very many. */
  readonly ids: readonly string[]
  /** The size of all missing files; 0 while the index is incomplete. */
  readonly bytes: number
}

/** Packs objects from `from` on, until the block is full. */
export function packBlock(
  ids: readonly string[],
  from: Cursor,
  contentOf: (id: string) => ObjectContent,
): { readonly block: Uint8Array; readonly next: Cursor; readonly contentBytes: number } {
  const block = Buffer.allocUnsafe(blockBytesMax)
  let { at, offset } = from
  let used = 0
  let contentBytes = 0
  for (let id = ids[at]; id !== undefined && used + headerBytes < blockBytesMax; id = ids[at]) {
    const content = contentOf(id)
    const bytes = content instanceof Uint8Array ? content.length : content.bytes
    const length = Math.min(bytes - offset, blockBytesMax - used - headerBytes)
    block.write(id.slice(0, 64), used, 'hex')
    block.writeUInt8(Number(id.endsWith('x')), used + 32)
    block.writeUIntBE(bytes, used + 33, 6)
    block.writeUIntBE(offset, used + 39, 6)
    block.writeUInt32BE(length, used + 45)
    used += headerBytes + length
    readRange(content, offset, block.subarray(used - length, used))
    if (!Bun.isMainThread) releaseBuffers(offset, length)
    contentBytes += length
    offset = offset + length === bytes ? 0 : offset + length
    if (offset === 0) at += 1
  }
  return { block: block.subarray(0, used), next: { at, offset }, contentBytes }
}

const releaseEveryBytes = 16 * 2 ** 20

/**
 * Collects garbage now and then within a large object, such as an image's layer. Its blocks are few
 * allocations, so the runtime would let over 100 MB of them pile up. It blocks the calling thread.
 */
export function releaseBuffers(offset: number, length: number): void {
  if ((offset % releaseEveryBytes) + length >= releaseEveryBytes) Bun.gc(true)
}

function readRange(content: ObjectContent, offset: number, into: Uint8Array): void {
  if (content instanceof Uint8Array) {
    into.set(content.subarray(offset, offset + into.length))
    return
  }
  const fd = openSync(content.file, 'r')
  try {
    for (let at = 0; at < into.length;) {
      const count = readSync(fd, into, at, into.length - at, offset + at)
      if (count === 0) throw new Error(`${content.file} changed while it was read`)
      at += count
    }
  } finally {
    closeSync(fd)
  }
}

/** Throws `FndError`. */
export function* partsOf(block: Buffer): Generator<Part> {
  for (let at = 0; at < block.length;) {
    const start = at + headerBytes
    const end = start + (start > block.length ? 0 : block.readUInt32BE(at + 45))
    if (end > block.length) throw invalid('a block ends inside an object')
    const id = objectId(block.toString('hex', at, at + 32), block[at + 32] === 1)
    const objectBytes = block.readUIntBE(at + 33, 6)
    const offset = block.readUIntBE(at + 39, 6)
    if (offset + end - start > objectBytes) throw invalid(`object ${id} exceeds its size`)
    yield { id, objectBytes, offset, data: block.subarray(start, end) }
    at = end
  }
}

export function frameOf(compressed: Uint8Array): Uint8Array {
  const length = Buffer.alloc(4)
  length.writeUInt32BE(compressed.length)
  return Buffer.concat([length, compressed])
}

/** Yields the compressed block of each frame. Throws `FndError`. */
export async function* splitFrames(chunks: Frames): AsyncGenerator<Uint8Array> {
  let wanted = Buffer.alloc(4)
  let filled = 0
  let isLength = true
  for await (const chunk of chunks) {
    for (let at = 0; at < chunk.length;) {
      const piece = chunk.subarray(at, at + wanted.length - filled)
      wanted.set(piece, filled)
      filled += piece.length
      at += piece.length
      if (filled < wanted.length) continue
      const bytes = isLength ? wanted.readUInt32BE() : 4
      if (bytes === 0 || bytes > frameBytesMax) throw invalid(`a frame has ${bytes} bytes`)
      if (!isLength) yield wanted
      wanted = Buffer.alloc(bytes)
      filled = 0
      isLength = !isLength
    }
  }
  if (filled > 0 || !isLength) throw invalid('the upload ends inside a frame')
}

export type Frames = AsyncIterable<Uint8Array> | Iterable<Uint8Array>

/**
 * Copies a tree. `send` delivers objects and returns what the receiver still lacks: the root, then
 * pages, then files. The receiver decides, so a copy that was interrupted continues where it ended.
 */
export async function copyTree(send: (missing: Missing) => Promise<Missing>): Promise<void> {
  let missing = await send({ ids: [], bytes: 0 })
  while (missing.ids.length > 0) {
    const next = await send(missing)
    if (next.ids[0] === missing.ids[0]) {
      throw new FndError('bundle-not-found', { detail: `object ${next.ids[0]} did not arrive` })
    }
    missing = next
  }
}

/** A tree that is not in a store yet. */
export interface SourceTree {
  readonly hash: string
  readonly objects: ReadonlyMap<string, ObjectContent>
}

/** Blocks that other threads compress while this one reads the next. */
const compressingMax = 2

export async function* framesOf(
  { objects }: SourceTree,
  ids: readonly string[],
  onSent?: (contentBytes: number) => void,
): AsyncGenerator<Uint8Array, undefined> {
  const contentOf = (id: string): ObjectContent => {
    const content = objects.get(id)
    if (content !== undefined) return content
    throw invalid(`the server asked for object ${id}, which is not in the bundle`)
  }
  const queue: { compressed: Promise<Uint8Array>; contentBytes: number }[] = []
  for (let cursor: Cursor = { at: 0, offset: 0 }; ;) {
    while (cursor.at < ids.length && queue.length < compressingMax) {
      const { block, next, contentBytes } = packBlock(ids, cursor, contentOf)
      queue.push({ compressed: Bun.zstdCompress(block, compression), contentBytes })
      cursor = next
    }
    const first = queue.shift()
    if (first === undefined) return
    yield frameOf(await first.compressed)
    onSent?.(first.contentBytes)
  }
}
