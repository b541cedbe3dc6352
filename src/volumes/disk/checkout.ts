/**
 * Makes a directory equal to a snapshot, by writing what differs from its catalog. No app has had
 * the directory yet. After a failure it must be discarded.
 */

import {
  chmodSync,
  closeSync,
  constants,
  ftruncateSync,
  lchownSync,
  lstatSync,
  lutimesSync,
  mkdirSync,
  openSync,
  rmSync,
  symlinkSync,
  writeSync,
} from 'node:fs'
import { join } from 'node:path'
import { assert, FndError, ignoreCodes } from '../../base/errors.ts'
import { isOnBtrfs } from '../../store/disk/btrfs.ts'
import { Catalog } from './catalog.ts'
import {
  type Attributes,
  chunkBytes,
  decodeExtents,
  extentsOf,
  type PackRange,
  parentPathOf,
  partBytes,
} from './format.ts'
import { PackReader } from './pack-reader.ts'
import { requireSpace } from './pack-writer.ts'
import { syncFileSystem } from './system.ts'
import { inodeOf, isRoot } from './walk.ts'

export interface CheckoutRequest {
  readonly dir: string
  /** A directory with intact copies of the snapshot's packs. */
  readonly packsDir: string
  readonly root: string
  /** Packs to delete as soon as their chunks have been written. Only for a new directory. */
  readonly consumes?: readonly string[]
  /** False for a copy that need not survive a power cut. */
  readonly isDurable: boolean
}

/** Bounds the unflushed data, because gigabytes of it would delay the Raft log's flushes. */
const unflushedBytesMax = 32 * 2 ** 20

export function checkOut(request: CheckoutRequest): void {
  mkdirSync(join(request.dir, 'files'), { recursive: true })
  using catalog = new Catalog(request.dir)
  new Checkout(request, catalog).run()
  catalog.commit()
}

/** Gives directories their modes and times, after which nothing more can be checked out. */
export function sealCheckout(dir: string): void {
  mkdirSync(join(dir, 'files'), { recursive: true })
  using catalog = new Catalog(dir)
  const sql = `SELECT path FROM entries WHERE attributes ->> 'type' = 'directory' ORDER BY path DESC`
  for (const path of catalog.paths(sql)) {
    setAttributes(pathIn(dir, path), JSON.parse(catalog.attributesOf(path) ?? ''))
  }
  catalog.beginScan()
  catalog.commit()
}

class Checkout {
  readonly #request: CheckoutRequest
  readonly #catalog: Catalog
  readonly #packs: PackReader
  /** What is still to be read of each pack that is consumed, by its hash. */
  readonly #unreadBytes = new Map<string, number>()
  #unflushedBytes = 0

  constructor(request: CheckoutRequest, catalog: Catalog) {
    this.#request = request
    this.#catalog = catalog
    this.#packs = new PackReader(request.packsDir, request.root)
  }

  run(): void {
    const catalog = this.#catalog
    catalog.run('CREATE TABLE changed (path TEXT PRIMARY KEY) WITHOUT ROWID')
    catalog.run('CREATE TABLE changed_parts (path, number, extents, PRIMARY KEY (path, number))')
    // All removals come first, so that no path leads through a new link.
    for (const [number, location] of this.#packs.root.pages.entries())
      this.#loadPage(number, location)
    if (this.#request.consumes) this.#countUnread(new Set(this.#request.consumes))
    requireSpace(this.#request.dir, 0)
    for (const path of catalog.paths('SELECT path FROM changed ORDER BY path')) this.#write(path)
    catalog.run('DROP TABLE changed')
    catalog.run('DROP TABLE changed_parts')
    catalog.run('DELETE FROM packs')
    catalog.addPacks(this.#packs.root.packs)
  }

  #loadPage(number: number, location: PackRange | null): void {
    const catalog = this.#catalog
    const text = JSON.stringify(location)
    if (catalog.value('SELECT location FROM pages WHERE page = ?', number) === text) return
    catalog.run('REPLACE INTO pages VALUES (?, ?)', number, text)
    const old = catalog.page(number)
    const page = this.#packs.readPage(location)
    const entries = new Map(page.entries)
    for (const [path, before] of old.entries) {
      const after = entries.get(path)
      if (after === before) entries.delete(path)
      else if (typeOf(before) === 'link' || typeOf(before) !== typeOf(after)) this.#remove(path)
    }
    for (const [path, attributes] of entries) {
      catalog.putEntry(path, attributes, 0)
      catalog.run('REPLACE INTO changed VALUES (?)', path)
    }
    const emptied = old.parts.map(([path, part]) => [path, part, '[]'] as const)
    const parts = new Map([...emptied, ...page.parts].map(one => [`${one[1]}${one[0]}`, one]))
    for (const [path, part, extents] of parts.values()) {
      if (catalog.part(path, part)?.extents === extents) continue
      catalog.run('REPLACE INTO changed_parts VALUES (?, ?, ?)', path, part, extents)
      catalog.run('REPLACE INTO changed VALUES (?)', path)
    }
  }

  #remove(path: string): void {
    rmSync(pathIn(this.#request.dir, path), { recursive: true, force: true })
    this.#catalog.run('DELETE FROM entries WHERE path = ?', path)
    this.#catalog.run('DELETE FROM parts WHERE path = ?', path)
  }

  #write(path: string): void {
    const catalog = this.#catalog
    const { dir } = this.#request
    const text = catalog.attributesOf(path)
    if (text === undefined) return
    const parent = parentPathOf(path)
    const isInDirectory = parent === '' || typeOf(catalog.attributesOf(parent)) === 'directory'
    assert(isInDirectory && /^\//.test(path) && !/\/\.{0,2}$/.test(path), 'an index is a tree')
    const attributes: Attributes = JSON.parse(text)
    const { type, target = '', bytes = 0 } = attributes
    const onDisk = pathIn(dir, path)
    if (type === 'directory') mkdirSync(onDisk, { recursive: true })
    else if (type === 'link') symlinkSync(Buffer.from(target, 'latin1'), onDisk)
    else this.#writeFile(path, onDisk, bytes)
    if (type !== 'directory') setAttributes(onDisk, attributes)
    const inode = inodeOf(lstatSync(onDisk, { bigint: true }))
    catalog.run('UPDATE entries SET inode = ? WHERE path = ?', inode, path)
    this.#count(4096)
  }

  #writeFile(path: string, onDisk: Buffer, bytes: number): void {
    if (!isRoot && lstatSync(onDisk, { throwIfNoEntry: false })?.isFile()) chmodSync(onDisk, 0o600)
    const fd = openSync(onDisk, constants.O_WRONLY | constants.O_CREAT | constants.O_NOFOLLOW)
    try {
      const sql = 'SELECT number, extents FROM changed_parts WHERE path = ? ORDER BY number'
      for (const [number, extents] of this.#catalog.rows<[number, string]>(sql, path)) {
        if (number * partBytes < bytes) this.#writePart(fd, path, number, extents)
      }
      const emptied = `SELECT number FROM changed_parts WHERE path = ?1 AND extents = '[]'`
      this.#catalog.run(`DELETE FROM parts WHERE path = ?1 AND number IN (${emptied})`, path)
      ftruncateSync(fd, bytes)
    } finally {
      closeSync(fd)
    }
  }

  #writePart(fd: number, path: string, number: number, extents: string): void {
    const old = this.#catalog.part(path, number)
    const [before, after] = [decodeExtents(old?.extents), decodeExtents(extents)]
    const hashes = new BigUint64Array(Math.max(before.length, after.length))
    hashes.set(old?.hashes.subarray(0, hashes.length) ?? [])
    const writeAt = (index: number, data: Uint8Array) => {
      const written = writeSync(fd, data, 0, data.length, number * partBytes + index * chunkBytes)
      if (written < data.length) throw new FndError('disk-full')
      this.#count(written)
    }
    before.forEach((_, index) => {
      if (after[index] === undefined) writeAt(index, new Uint8Array(chunkBytes))
    })
    const differing = after.map((one, index) =>
      Bun.deepEquals(one, before[index]) ? undefined : one,
    )
    for (const [first, ...location] of extentsOf(differing)) {
      const data = this.#packs.read(location)
      writeAt(first, data)
      this.#consume(location)
      for (let at = 0; at < data.length; at += chunkBytes) {
        hashes[first + at / chunkBytes] = this.#catalog.hashOf(data.subarray(at, at + chunkBytes))
      }
    }
    this.#catalog.putPart(path, number, { extents, hashes })
  }

  #countUnread(consumed: ReadonlySet<string>): void {
    const sql =
      'SELECT value ->> 1, sum(value ->> 3) FROM changed_parts, json_each(extents) GROUP BY 1'
    for (const [pack, bytes] of this.#catalog.rows<[number, number]>(sql)) {
      const hash = this.#packs.hashOf(pack)
      if (consumed.has(hash))
        this.#unreadBytes.set(hash, (this.#unreadBytes.get(hash) ?? 0) + bytes)
    }
  }

  #consume([pack, , bytes]: PackRange): void {
    const hash = this.#packs.hashOf(pack)
    const unreadBytes = this.#unreadBytes.get(hash)
    if (unreadBytes === undefined) return
    assert(unreadBytes >= bytes, 'every read of a consumed pack has been counted')
    this.#unreadBytes.set(hash, unreadBytes - bytes)
    if (unreadBytes === bytes) rmSync(join(this.#request.packsDir, hash))
  }

  #count(bytes: number): void {
    this.#unflushedBytes += bytes
    if (this.#unflushedBytes < unflushedBytesMax) return
    this.#unflushedBytes = 0
    const { dir, isDurable, consumes } = this.#request
    // Btrfs frees the space of the consumed packs only with a flush.
    if (isDurable || (consumes && isOnBtrfs(dir))) syncFileSystem(dir)
    requireSpace(dir, 0)
  }
}

function typeOf(attributes: string | undefined): Attributes['type'] | undefined {
  return JSON.parse(attributes ?? '{}').type
}

function pathIn(dir: string, path: string): Buffer {
  return Buffer.concat([Buffer.from(join(dir, 'files')), Buffer.from(path, 'latin1')])
}

function setAttributes(path: Buffer, { type, mode, uid, gid, modifiedMs }: Attributes): void {
  // A user namespace may lack the ids of another node. The files get their owner at the mount.
  if (isRoot) ignoreCodes(['EINVAL'], () => lchownSync(path, uid, gid))
  if (type !== 'link') chmodSync(path, mode)
  // Use the middle of the millisecond, so that rounding cannot change the millisecond.
  const seconds = (modifiedMs + 0.5) / 1000
  lutimesSync(path, seconds, seconds)
}
