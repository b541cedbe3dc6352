/**
 * The stored form of a snapshot. Its root lists packs and the pages of the index. A page lists the
 * entries and parts whose paths hash to it. A part covers 8 MiB of a file, and locates its chunks.
 */

export const chunkBytes = 8192
export const partBytes = 1024 * chunkBytes
export const pageCount = 256

/** A pack's id is random, because its hash is not known while it is written. */
export type PackRange = readonly [pack: number, offset: number, bytes: number]

/** Consecutive chunks. A chunk that is in no extent holds zeros. */
export type Extent = [firstChunk: number, pack: number, offset: number, bytes: number]

export interface Attributes {
  readonly type: 'file' | 'directory' | 'link'
  readonly mode: number
  readonly uid: number
  readonly gid: number
  readonly modifiedMs: number
  readonly bytes?: number
  readonly target?: string
}

/** JSON in zstd. Paths begin with a slash, and hold the bytes of names as Latin-1. */
export interface IndexPage {
  readonly entries: readonly (readonly [path: string, attributes: string])[]
  readonly parts: readonly (readonly [path: string, number: number, extents: string])[]
}

export interface PackRow {
  readonly id: number
  readonly hash: string
  readonly bytes: number
}

export interface SnapshotRoot {
  readonly version: 1
  readonly packs: readonly PackRow[]
  /** Null for an empty page. */
  readonly pages: readonly (PackRange | null)[]
}

export function pageNumberOf(path: string, part = 0): number {
  return (Bun.hash.crc32(path) + part) % pageCount
}

export function parentPathOf(path: string): string {
  return path.slice(0, path.lastIndexOf('/'))
}

export function extentsOf(chunks: readonly (PackRange | undefined)[]): Extent[] {
  const extents: Extent[] = []
  chunks.forEach((location, index) => {
    if (location === undefined) return
    const [pack, offset, bytes] = location
    const last = extents.at(-1)
    const follows =
      last?.[1] === pack && last[2] + last[3] === offset && last[0] + last[3] / chunkBytes === index
    if (follows) last[3] += bytes
    else extents.push([index, pack, offset, bytes])
  })
  return extents
}

export function decodeExtents(text = '[]'): (PackRange | undefined)[] {
  const chunks: (PackRange | undefined)[] = []
  for (const [first, pack, offset, bytes] of JSON.parse(text) as Extent[]) {
    for (let at = 0; at < bytes; at += chunkBytes) {
      chunks[first + at / chunkBytes] = [pack, offset + at, Math.min(chunkBytes, bytes - at)]
    }
  }
  return chunks
}
