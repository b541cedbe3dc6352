/** Reads files out of a snapshot in batches. Only their index is written to the disk. */

import { sqliteHeader } from '../../base/files/sqlite-file.ts'
import { Catalog } from './catalog.ts'
import { type Attributes, chunkBytes, type Extent, partBytes } from './format.ts'
import { PackReader } from './pack-reader.ts'

export interface ExcerptSource {
  /** A scratch directory for the index. */
  readonly dir: string
  /** A directory with intact copies of the snapshot's packs. */
  readonly packsDir: string
  readonly root: string
}

export interface ExcerptEntry {
  readonly path: string
  readonly attributes: Attributes
  /** The first part (8 MiB) of a file, which for most files is the whole content. */
  readonly firstPart: Uint8Array
}

const batchEntriesMax = 1000

/** Indexes what is at or below `top`, and the `logs` of a database. False if `top` is absent. */
export function indexExcerpt(
  { dir, packsDir, root }: ExcerptSource,
  top: string,
  logs: readonly string[],
): boolean {
  const reader = new PackReader(packsDir, root)
  using catalog = new Catalog(dir)
  const isWanted = (path: string) => `${path}/`.startsWith(`${top}/`) || logs.includes(path)
  for (const location of reader.root.pages) {
    const { entries, parts } = reader.readPage(location)
    for (const [path, attributes] of entries) {
      if (isWanted(path)) catalog.putEntry(path, attributes, 0)
    }
    for (const [path, number, extents] of parts) {
      if (isWanted(path)) catalog.putPart(path, number, { extents, hashes: new BigUint64Array(1) })
    }
  }
  const isFile = (path: string) => JSON.parse(catalog.attributesOf(path) ?? '{}').type === 'file'
  const head = readPart(reader, catalog, top, 0).subarray(0, sqliteHeader.length)
  const isDatabase = Buffer.from(head).toString() === sqliteHeader
  for (const path of logs) {
    if (!isDatabase || !isFile(path)) catalog.run('DELETE FROM entries WHERE path = ?', path)
  }
  catalog.commit()
  return catalog.attributesOf(top) !== undefined
}

/** Returns the next entries, with each directory before its content, and none at the end. */
export function readExcerpt(source: ExcerptSource, afterPath: string): ExcerptEntry[] {
  const reader = new PackReader(source.packsDir, source.root)
  using catalog = new Catalog(source.dir)
  const sql = 'SELECT path, attributes FROM entries WHERE path > ? ORDER BY path LIMIT ?'
  const batch: ExcerptEntry[] = []
  let bytes = 0
  for (const [path, text] of catalog.rows<[string, string]>(sql, afterPath, batchEntriesMax)) {
    const firstPart = readPart(reader, catalog, path, 0)
    batch.push({ path, attributes: JSON.parse(text), firstPart })
    bytes += firstPart.length
    if (bytes >= partBytes) break
  }
  return batch
}

export function readExcerptPart(source: ExcerptSource, path: string, number: number): Uint8Array {
  using catalog = new Catalog(source.dir)
  return readPart(new PackReader(source.packsDir, source.root), catalog, path, number)
}

function readPart(reader: PackReader, catalog: Catalog, path: string, number: number): Uint8Array {
  const { bytes = 0 }: Attributes = JSON.parse(catalog.attributesOf(path) ?? '{}')
  // What no extent covers is a hole, and stays zero.
  const data = Buffer.alloc(Math.min(partBytes, bytes - number * partBytes))
  const extents: Extent[] = JSON.parse(catalog.part(path, number)?.extents ?? '[]')
  for (const [first, ...location] of extents) reader.read(location).copy(data, first * chunkBytes)
  return data
}
