/**
 * Decides which chunks of a database file are uploaded, and into which packs. Pure. A pack is one
 * object in the bucket, so that many small changes do not cost as many requests.
 */

export interface Chunk {
  readonly id: string
  readonly bytes: number
}

export type PlacedChunk = readonly [id: string, bytes: number, pack: number, offset: number]

/** How a file is put together. It is stored as the first of the file's objects. */
export interface PackIndex {
  /** The page size of an LMDB file, whose page numbers are relative. 0 for other files. */
  readonly lmdbPageBytes: number
  /** The mean size at which it was cut. */
  readonly chunkBytes: number
  readonly packBytes: readonly number[]
  /** In the order of the file. */
  readonly chunks: readonly PlacedChunk[]
}

type Packs = Pick<PackIndex, 'packBytes' | 'chunks'>

export interface PackPlan extends Packs {
  /** For each pack, its number in the earlier index; undefined if it must be uploaded. */
  readonly reused: readonly (number | undefined)[]
}

const smallFileBytes = 16 * 2 ** 20
const smallChunkBytes = 2 ** 12
const largeChunkBytes = 2 ** 14
const packBytesMax = 2 ** 20
const packBytesMin = 2 ** 16
/** A pack has chunks from only this much of the file, which bounds the memory of a restore. */
export const packSpanBytes = 32 * 2 ** 20

/**
 * Small chunks upload less around a change, but make a larger index. Another size cuts the whole
 * file anew, so a file near the limit keeps the one that it has.
 */
export function chunkBytesFor(fileBytes: number, earlier: number | undefined): number {
  if (fileBytes > 2 * smallFileBytes) return largeChunkBytes
  return fileBytes < smallFileBytes / 2 ? smallChunkBytes : (earlier ?? smallChunkBytes)
}

/** `lost` has the numbers of the earlier packs that are missing or damaged. */
export function planPacks(
  chunks: readonly Chunk[],
  earlier: Packs,
  lost: ReadonlySet<number>,
): PackPlan {
  const before = new Map(earlier.chunks.map(placed => [placed[0], placed]))
  const { kept, repaired } = judgePacks(chunks, before, earlier.packBytes, lost)
  const packBytes: number[] = []
  const reused: (number | undefined)[] = []
  const addPack = (old?: number): number => {
    packBytes.push(old === undefined ? 0 : (earlier.packBytes[old] ?? 0))
    return reused.push(old) - 1
  }
  const append = ({ id, bytes }: Chunk, pack: number): PlacedChunk => {
    const offset = packBytes[pack] ?? 0
    packBytes[pack] = offset + bytes
    return [id, bytes, pack, offset]
  }
  const successors = new Map<number, number>()
  const successorOf = (old: number): number => {
    const pack = successors.get(old) ?? addPack(kept.has(old) ? old : undefined)
    successors.set(old, pack)
    return pack
  }
  let open: { readonly pack: number; readonly start: number } | undefined
  const place = (chunk: Chunk, position: number): PlacedChunk => {
    const [, , old = -1, offset = 0] = before.get(chunk.id) ?? []
    if (kept.has(old)) return [chunk.id, chunk.bytes, successorOf(old), offset]
    if (repaired.has(old)) return append(chunk, successorOf(old))
    const isFull = open && (packBytes[open.pack] ?? 0) + chunk.bytes > packBytesMax
    if (open === undefined || isFull || position - open.start > packSpanBytes)
      open = { pack: addPack(), start: position }
    return append(chunk, open.pack)
  }
  const places = new Map<string, PlacedChunk>()
  let position = 0
  const placed = chunks.map(chunk => {
    const found = places.get(chunk.id) ?? place(chunk, position)
    places.set(chunk.id, found)
    position += chunk.bytes
    return found
  })
  return { packBytes, reused, chunks: placed }
}

/**
 * A lost pack whose chunks all still exist is made again, which also repairs the older points.
 * Packs that are small or mostly outdated are given up, but only about as many bytes as have
 * changed, so that no point has to upload the whole file.
 */
function judgePacks(
  chunks: readonly Chunk[],
  before: ReadonlyMap<string, PlacedChunk>,
  packBytes: readonly number[],
  lost: ReadonlySet<number>,
): { kept: Set<number>; repaired: Set<number> } {
  const liveBytes = new Map<number, number>()
  let budgetBytes = 0
  for (const [id, bytes] of new Map(chunks.map(chunk => [chunk.id, chunk.bytes]))) {
    const pack = before.get(id)?.[2]
    if (pack === undefined) budgetBytes += bytes
    else liveBytes.set(pack, (liveBytes.get(pack) ?? 0) + bytes)
  }
  const kept = new Set<number>()
  const repaired = new Set<number>()
  for (const [pack, live] of [...liveBytes].sort((a, b) => a[1] - b[1])) {
    const bytes = packBytes[pack] ?? 0
    if (lost.has(pack)) {
      if (live === bytes) repaired.add(pack)
    } else if (budgetBytes > 0 && live < Math.max(bytes / 2, packBytesMin)) budgetBytes -= live
    else kept.add(pack)
  }
  return { kept, repaired }
}
