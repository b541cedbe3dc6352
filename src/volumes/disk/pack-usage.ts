/**
 * Keeps track of the stored packs that a catalog uses, and retires those that are lost, tiny or
 * mostly unused. The snapshot that is being taken stores their chunks again.
 */
import { existsSync, utimesSync } from 'node:fs'
import { join } from 'node:path'
import { assert } from '../../base/errors.ts'
import type { Catalog } from './catalog.ts'
import { chunkBytes, decodeExtents, extentsOf } from './format.ts'
import { type PackWriter, packBytesMax } from './pack-writer.ts'
import { Handle, readFully } from './walk.ts'

const smallPacksMax = 64
const tinyPackBytes = 2 ** 20
const tinyPacksMax = 4
const wastedBytesMin = 2 ** 20
const isRetired = 'IN (SELECT value FROM json_each(?))'

/** The bytes that the pages of the index use of each pack. */
const pagesSql = 'SELECT location ->> 0, sum(location ->> 2) FROM pages GROUP BY 1'

const usersSql = `SELECT DISTINCT parts.path, number FROM parts, json_each(extents)
  WHERE value ->> 1 ${isRetired}`

type WastefulPack = [id: number, hash: string, usedBytes: number, bytes: number]

export class PackUsage {
  readonly retired = new Set<number>()
  /** Whether chunks must be read from the files again, because their pack is gone or damaged. */
  hasLostPacks = false
  readonly #catalog: Catalog
  readonly #packsDir: string

  constructor(catalog: Catalog, packsDir: string) {
    this.#catalog = catalog
    this.#packsDir = packsDir
  }

  retireLost(damaged: readonly string[]): void {
    const lost = this.#catalog
      .packs()
      .filter(({ hash }) => damaged.includes(hash) || !renew(join(this.#packsDir, hash)))
    this.#lose(lost.map(({ id }) => id))
  }

  /** Has the next scan read the chunks of all wasteful packs from the files. */
  retireWasteful(): void {
    this.#readAgain(this.#wasteful().map(([id]) => id))
  }

  /**
   * Copies chunks out of wasteful packs: up to one pack's worth if there is time, and otherwise
   * only a few. This reads no file, so it adds nothing to the pause, and also serves files that the
   * snapshot keeps but the volume has lost.
   */
  moveWasteful(writer: PackWriter, hasTime: boolean): void {
    const packs = this.#wasteful()
    const neededBytes = hasTime ? Math.min(packBytesMax, this.#bytesWorthMoving(packs)) : 0
    this.#move(packs, writer, Math.max(tinyPackBytes, neededBytes))
  }

  /**
   * Enough that at most half of all packs together is unused. A pack that waits for its turn loses
   * further chunks to new writes, which then need not be copied at all.
   */
  #bytesWorthMoving(packs: readonly WastefulPack[]): number {
    if (this.#excessSmallPacks().length > 0) return Infinity
    let excessBytes = this.#catalog.value<number>('SELECT total(bytes - 2 * used) FROM packs') ?? 0
    let movedBytes = 0
    for (const [, , usedBytes, bytes] of packs) {
      if (excessBytes <= 0) break
      excessBytes -= bytes - usedBytes
      movedBytes += usedBytes
    }
    return movedBytes
  }

  /** Like `moveWasteful`, for the many tiny packs that frequent snapshots leave. */
  mergeTiny(writer: PackWriter): void {
    const tiny = this.#packsWhere('bytes < ?', tinyPackBytes).filter(
      ([id]) => !this.retired.has(id),
    )
    if (tiny.length > tinyPacksMax) this.#move(tiny, writer, packBytesMax)
  }

  #move(candidates: readonly WastefulPack[], writer: PackWriter, bytesMax: number): void {
    let bytes = 0
    const packs = candidates.filter(([, , usedBytes]) => {
      bytes += usedBytes
      return bytes <= bytesMax
    })
    if (packs.length === 0 || !writer.hasRoomFor(2 * packBytesMax)) return
    using handles = new DisposableStack()
    const open = (hash: string) => handles.use(new Handle(join(this.#packsDir, hash))).open()
    const fds = new Map(packs.map(([id, hash]) => [id, open(hash)]))
    const ids = JSON.stringify([...fds.keys()])
    const damaged = new Set<number>()
    for (const [path, number] of this.#catalog.rows<[string, number]>(usersSql, ids)) {
      for (const id of this.#movePart(path, number, fds, writer)) damaged.add(id)
    }
    this.#retire([...fds.keys()])
    this.#lose([...damaged])
  }

  /** Takes time for each file, so most frequent snapshots keep packs that they no longer use. */
  recount(): void {
    const catalog = this.#catalog
    const used = new Map(catalog.rows<[number, number]>(pagesSql))
    for (const [id, , , bytes] of catalog.packUses('all')) used.set(id, (used.get(id) ?? 0) + bytes)
    assert(this.retired.isDisjointFrom(used), 'no chunk stays in a retired pack')
    for (const { id } of catalog.packs()) {
      catalog.run('UPDATE packs SET used = ? WHERE id = ?', used.get(id) ?? 0, id)
    }
    catalog.run('DELETE FROM packs WHERE used = 0')
  }

  /** Returns the packs in which a chunk does not have its hash. */
  #movePart(
    path: string,
    number: number,
    fds: ReadonlyMap<number, number>,
    writer: PackWriter,
  ): Set<number> {
    const catalog = this.#catalog
    const part = catalog.part(path, number)
    assert(part !== undefined, 'a part that uses a pack exists')
    const buffer = Buffer.allocUnsafe(chunkBytes)
    const damaged = new Set<number>()
    const chunks = decodeExtents(part.extents).map((location, index) => {
      const fd = location && fds.get(location[0])
      if (location === undefined || fd === undefined) return location
      const [id, offset, bytes] = location
      const chunk = buffer.subarray(0, readFully(fd, buffer.subarray(0, bytes), offset))
      if (catalog.hashOf(chunk) === part.hashes[index]) return writer.append(chunk)
      damaged.add(id)
      return location
    })
    catalog.putPart(path, number, { ...part, extents: JSON.stringify(extentsOf(chunks)) })
    catalog.markChanged(path, number)
    return damaged
  }

  #lose(ids: readonly number[]): void {
    if (ids.length > 0) this.hasLostPacks = true
    this.#readAgain(ids)
  }

  #readAgain(ids: readonly number[]): void {
    if (ids.length === 0) return
    const users = `path IN (SELECT path FROM (${usersSql}))`
    this.#catalog.run(`UPDATE entries SET must_read = 1 WHERE ${users}`, JSON.stringify(ids))
    this.#catalog.run(`DELETE FROM stamps WHERE ${users}`, JSON.stringify(ids))
    this.#retire(ids)
  }

  #retire(ids: readonly number[]): void {
    for (const id of ids) this.retired.add(id)
    this.#catalog.run(`DELETE FROM pages WHERE location ->> 0 ${isRetired}`, JSON.stringify(ids))
  }

  /** Those with the least to copy come first. */
  #wasteful(): WastefulPack[] {
    const sparse = this.#packsWhere('bytes - used > max(used, ?)', wastedBytesMin)
    const distinct = new Map([...this.#excessSmallPacks(), ...sparse].map(pack => [pack[0], pack]))
    return [...distinct.values()]
      .filter(([id]) => !this.retired.has(id))
      .sort((a, b) => a[2] - b[2])
  }

  #excessSmallPacks(): WastefulPack[] {
    const small = this.#packsWhere('bytes < ?', packBytesMax / 2)
    return small.length > smallPacksMax ? small.slice(0, -smallPacksMax / 2) : []
  }

  #packsWhere(condition: string, bytes: number): WastefulPack[] {
    const sql = `SELECT id, hash, used, bytes FROM packs WHERE ${condition} ORDER BY used`
    return this.#catalog.rows<WastefulPack>(sql, bytes)
  }
}

/** Touches a pack, which protects it from collection for a while. False if the pack is gone. */
export function renew(path: string): boolean {
  if (!existsSync(path)) return false
  utimesSync(path, new Date(), new Date())
  return true
}
