/** Puts a database file together from its index and its packs. */
import { assert } from '../../base/errors.ts'
import { PageRelocator } from '../../store/disk/lmdb-relocation.ts'
import { mapAhead, type StoredObject } from '../bucket/repository.ts'
import { decodeIndex } from './index-format.ts'
import { type PlacedChunk, packSpanBytes } from './packing.ts'

interface Download {
  readonly pack: number
  /** The position in the file of the last chunk that is taken from it. */
  lastPosition: number
  content?: Buffer | undefined
}

export async function* downloadStateFile(
  [indexObject, ...packs]: readonly StoredObject[],
  read: (name: string) => Promise<Buffer>,
): AsyncGenerator<Uint8Array> {
  assert(indexObject !== undefined, 'a packed file has an index')
  const { lmdbPageBytes, chunks } = decodeIndex(await read(indexObject.name))
  const downloads = planDownloads(chunks)
  const contents = mapAhead(new Set(downloads), ({ pack }) => read(packs[pack]?.name ?? ''))
  const relocator = new PageRelocator()
  let position = 0
  for (const [at, [, bytes, , offset]] of chunks.entries()) {
    const download = downloads[at]
    const content = download?.content ?? (await contents.next()).value
    assert(download !== undefined && content !== undefined, 'each pack is downloaded')
    download.content = download.lastPosition === position ? undefined : content
    const chunk = Buffer.from(content.subarray(offset, offset + bytes))
    for (let start = 0; lmdbPageBytes > 0 && start < bytes; start += lmdbPageBytes)
      relocator.toggle(chunk.subarray(start, start + lmdbPageBytes))
    position += bytes
    yield chunk
  }
}

/** The download for each chunk. A pack that is needed again much later is not kept in memory. */
function planDownloads(chunks: readonly PlacedChunk[]): Download[] {
  const latest = new Map<number, Download>()
  let position = 0
  return chunks.map(([, bytes, pack]) => {
    const known = latest.get(pack)
    const isNear = known !== undefined && position - known.lastPosition <= packSpanBytes
    const download = isNear ? known : { pack, lastPosition: position }
    download.lastPosition = position
    latest.set(pack, download)
    position += bytes
    return download
  })
}
