/** Uploads the chunks of a database file that the newest point lacks. */
import { assert } from '../../base/errors.ts'
import { PageRelocator, pageBytesOf } from '../../store/disk/lmdb-relocation.ts'
import type { BackupFile } from '../../store/snapshot/backup.ts'
import type { SnapshotFile } from '../../store/snapshot/sections.ts'
import type { Repository, StoredObject } from '../bucket/repository.ts'
import type { PointWriter } from '../bucket/writer.ts'
import { piecesOfRange } from '../pieces.ts'
import { chunkIdBytes, decodeIndex, encodeIndex } from './index-format.ts'
import { type Chunk, chunkBytesFor, type PackIndex, type PackPlan, planPacks } from './packing.ts'

export interface StateFile extends SnapshotFile {
  readonly snapshotPath: string
}

const chunkBytesMax = 2 ** 16
const readBytes = 2 ** 20
const sqlitePageBytes = 4096
const noPacks = { packBytes: [], chunks: [] }

/** The file is read twice, because the plan needs to know all of its chunks. */
export async function uploadStateFile(
  repository: Repository,
  writer: PointWriter,
  file: StateFile,
): Promise<BackupFile> {
  const [oldIndex, ...oldPacks] = writer.packedObjectsOf(file.path)
  const stored = oldIndex && (await repository.read(oldIndex.name))
  const earlier = stored instanceof Buffer ? decodeIndex(stored) : undefined
  const sizes = {
    lmdbPageBytes: file.isLmdb ? await readPageBytes(file) : 0,
    chunkBytes: chunkBytesFor(file.end - file.start, earlier?.chunkBytes),
  }
  const hasher = new Bun.CryptoHasher('sha256')
  const chunks: Chunk[] = []
  for await (const content of chunksOf(file, sizes, hasher)) {
    const id = repository.cipher.idOf(content).slice(0, 2 * chunkIdBytes)
    chunks.push({ id, bytes: content.length })
  }

  const lost = new Set(oldPacks.flatMap((object, pack) => (writer.has(object) ? [] : pack)))
  const plan = planPacks(chunks, earlier ?? noPacks, lost)
  const packs = plan.reused.map(old => (old === undefined ? undefined : oldPacks[old]))
  if (packs.includes(undefined)) {
    for await (const [pack, content] of newPacksOf(plan, chunksOf(file, sizes)))
      packs[pack] = await writer.addObject(content)
  }

  const index: PackIndex = { ...sizes, packBytes: plan.packBytes, chunks: plan.chunks }
  const objects = [await writer.addObject(encodeIndex(index)), ...packs]
  assert(
    objects.every((one): one is StoredObject => one !== undefined),
    'every pack is stored',
  )
  const saved = { path: file.path, bytes: file.end - file.start, sha256: hasher.digest('hex') }
  writer.addPackedFile(saved, objects)
  return saved
}

async function readPageBytes({ snapshotPath, start }: StateFile): Promise<number> {
  const head = Bun.file(snapshotPath).slice(start, start + sqlitePageBytes)
  return pageBytesOf(Buffer.from(await head.arrayBuffer()))
}

/**
 * A page's content decides whether a chunk ends with it, so new pages move no other cut. `hasher`
 * gets the file as it will be restored. Each chunk is valid until the next is requested.
 */
async function* chunksOf(
  { snapshotPath: path, start, end }: StateFile,
  { lmdbPageBytes, chunkBytes }: Pick<PackIndex, 'lmdbPageBytes' | 'chunkBytes'>,
  hasher?: Bun.CryptoHasher,
): AsyncGenerator<Buffer> {
  const pageBytes = lmdbPageBytes || sqlitePageBytes
  const relocator = lmdbPageBytes > 0 ? new PageRelocator() : undefined
  const chunk = Buffer.allocUnsafe(chunkBytesMax)
  let held = 0
  for await (const block of piecesOfRange({ path, start, end, pieceBytes: readBytes })) {
    for (let at = 0; at < block.length; at += pageBytes) {
      const source = block.subarray(at, at + pageBytes)
      const page = chunk.subarray(held, held + source.length)
      page.set(source)
      relocator?.clearUnused(page)
      hasher?.update(page)
      relocator?.toggle(page)
      held += page.length
      if (held < chunkBytesMax && Bun.hash.crc32(page) % chunkBytes >= pageBytes) continue
      yield chunk.subarray(0, held)
      held = 0
    }
  }
  if (held > 0) yield chunk.subarray(0, held)
}

/** Yields each pack that is not reused, as soon as it has all its chunks. */
async function* newPacksOf(
  { chunks, packBytes, reused }: PackPlan,
  contents: AsyncIterable<Buffer>,
): AsyncGenerator<[pack: number, content: Buffer]> {
  const open = new Map<number, Buffer>()
  const filledBytes = packBytes.map(() => 0)
  let position = 0
  for await (const content of contents) {
    const [, bytes = 0, pack = 0, offset] = chunks[position++] ?? []
    // A chunk that occurs twice is stored once.
    if (reused[pack] !== undefined || offset !== filledBytes[pack]) continue
    const buffer = open.get(pack) ?? Buffer.allocUnsafe(packBytes[pack] ?? 0)
    buffer.set(content, offset)
    filledBytes[pack] = (offset ?? 0) + bytes
    open.set(pack, buffer)
    if (filledBytes[pack] < buffer.length) continue
    open.delete(pack)
    yield [pack, buffer]
  }
}
