/**
 * The index of the last snapshot of a local directory, with what is needed to find changes. It is a
 * cache: without it, the next snapshot copies everything. Changes count only after `commit`.
 */
import { Database, type SQLQueryBindings, type Statement } from 'bun:sqlite'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Extent, type IndexPage, type PackRow, pageNumberOf, parentPathOf } from './format.ts'

export const isControlFile = "path GLOB '/*/global/pg_control'"

const tables = `
CREATE TABLE IF NOT EXISTS entries (
  path TEXT PRIMARY KEY, parent TEXT, page INTEGER, attributes TEXT, inode INTEGER,
  must_read INTEGER
) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS entries_by_parent ON entries (parent, inode);
CREATE INDEX IF NOT EXISTS entries_by_page ON entries (page);
CREATE INDEX IF NOT EXISTS entries_by_inode ON entries (inode);
CREATE INDEX IF NOT EXISTS entries_to_read ON entries (must_read, parent, inode)
  WHERE must_read = 1;
CREATE INDEX IF NOT EXISTS entries_of_postgres ON entries (path) WHERE ${isControlFile};
CREATE TABLE IF NOT EXISTS base_copies (path TEXT PRIMARY KEY, state TEXT) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS parts (
  path TEXT, number INTEGER, page INTEGER, extents TEXT, hashes BLOB, PRIMARY KEY (path, number)
);
CREATE INDEX IF NOT EXISTS parts_by_page ON parts (page);
CREATE TABLE IF NOT EXISTS stamps (path TEXT PRIMARY KEY, stamp TEXT) WITHOUT ROWID;
-- A page that has changed has no row.
CREATE TABLE IF NOT EXISTS pages (page INTEGER PRIMARY KEY, location TEXT);
CREATE TABLE IF NOT EXISTS packs (id INTEGER PRIMARY KEY, hash TEXT, bytes INTEGER, used INTEGER);
CREATE TABLE IF NOT EXISTS scan (seed INTEGER, boot TEXT, wall_ms REAL, uptime_ms REAL);
INSERT INTO scan SELECT abs(random() >> 12), '', 0, 0 WHERE NOT EXISTS (SELECT 1 FROM scan);`

/** A condition for the path in the first parameter. `0` is the character after `/`. */
export const isAtOrBelow = "(path = ?1 OR (path > ?1 || '/' AND path < ?1 || '0'))"

/**
 * Follows the id of the boot while there are base copies, which differ from their files. Release
 * 0.9.0 knows nothing of them, and so reads everything as after a reboot, and removes this suffix.
 */
const withBaseCopies = ' with base copies'

export interface FilePart {
  readonly extents: string
  /** The hash of each chunk. */
  readonly hashes: BigUint64Array
}

/** How much a part of a file has in one pack. */
export type PackUse = [pack: number, path: string, part: number, bytes: number]

export class Catalog implements Disposable {
  readonly #db: Database
  readonly #statements = new Map<string, Statement>()
  readonly #seed: bigint

  constructor(dir: string) {
    this.#db = openDatabase(join(dir, 'catalog.db'))
    this.#seed = BigInt(this.value<number>('SELECT seed FROM scan') ?? 0)
  }

  rows<Values extends readonly unknown[]>(sql: string, ...values: SQLQueryBindings[]): Values[] {
    return this.#prepare(sql).values(...values) as unknown as Values[]
  }

  value<T>(sql: string, ...values: SQLQueryBindings[]): T | undefined {
    return this.rows<[T]>(sql, ...values)[0]?.[0]
  }

  /** Yields the first column without holding all rows. */
  *paths(sql: string): Generator<string> {
    for (const row of this.#prepare(sql).iterate()) yield (row as { path: string }).path
  }

  run(sql: string, ...values: SQLQueryBindings[]): void {
    this.#prepare(sql).run(...values)
  }

  hashOf(chunk: Uint8Array): bigint {
    return Bun.hash.wyhash(chunk, this.#seed)
  }

  attributesOf(path: string): string | undefined {
    return this.value('SELECT attributes FROM entries WHERE path = ?', path)
  }

  putEntry(path: string, attributes: string, inode: number, mustRead = false): void {
    const sql = 'REPLACE INTO entries VALUES (?, ?, ?, ?, ?, ?)'
    this.run(sql, path, parentPathOf(path), pageNumberOf(path), attributes, inode, mustRead)
  }

  partNumbersOf(path: string): number[] {
    return this.rows<[number]>('SELECT number FROM parts WHERE path = ?', path).flat()
  }

  part(path: string, number: number): FilePart | undefined {
    const sql = 'SELECT extents, hashes FROM parts WHERE path = ? AND number = ?'
    const [row] = this.rows<[string, Uint8Array]>(sql, path, number)
    return row && { extents: row[0], hashes: new BigUint64Array(row[1].slice().buffer) }
  }

  putPart(path: string, number: number, { extents, hashes }: FilePart): void {
    const sql = 'REPLACE INTO parts VALUES (?, ?, ?, ?, ?)'
    this.run(sql, path, number, pageNumberOf(path, number), extents, new Uint8Array(hashes.buffer))
  }

  /**
   * The uses of all parts, or of those on changed pages. A database has thousands of extents, which
   * SQLite's JSON functions add up five times as slowly.
   */
  *packUses(parts: 'all' | 'changed'): Generator<PackUse> {
    const condition = parts === 'all' ? '' : 'WHERE page NOT IN (SELECT page FROM pages)'
    const rows = this.#prepare(`SELECT path, number, extents FROM parts ${condition}`).iterate()
    for (const row of rows) {
      const { path, number, extents } = row as { path: string; number: number; extents: string }
      const used = new Map<number, number>()
      for (const [, pack, , bytes] of JSON.parse(extents) as Extent[])
        used.set(pack, (used.get(pack) ?? 0) + bytes)
      for (const [pack, bytes] of used) yield [pack, path, number, bytes]
    }
  }

  markChanged(path: string, part = 0): void {
    this.run('DELETE FROM pages WHERE page = ?', pageNumberOf(path, part))
  }

  /** Removes a path and everything below it. */
  forget(path: string): void {
    for (const table of ['entries', 'parts']) {
      const rows = `FROM ${table} WHERE ${isAtOrBelow}`
      this.run(`DELETE FROM pages WHERE page IN (SELECT page ${rows})`, path)
      this.run(`DELETE ${rows}`, path)
    }
    this.run(`DELETE FROM stamps WHERE ${isAtOrBelow}`, path)
  }

  page(page: number): IndexPage {
    return {
      entries: this.rows('SELECT path, attributes FROM entries WHERE page = ?', page),
      parts: this.rows('SELECT path, number, extents FROM parts WHERE page = ?', page),
    }
  }

  /** The sizes of the entries at and below a path, each of which counts as at least one block. */
  bytesBelow(path: string): number {
    const bytes = "max(coalesce(attributes ->> 'bytes', 0), 4096)"
    return this.value(`SELECT total(${bytes}) FROM entries WHERE ${isAtOrBelow}`, path) ?? 0
  }

  /** The states of the copies of PostgreSQL's directories. Call it before the first scan. */
  baseCopies(): [path: string, state: string][] {
    const sql = 'SELECT path, state FROM base_copies, scan WHERE boot = ? ORDER BY path'
    return this.rows(sql, bootId() + withBaseCopies)
  }

  /** Call it after the last scan. */
  putBaseCopies(copies: readonly (readonly [path: string, state: string])[]): void {
    if (Bun.deepEquals(copies, this.baseCopies())) return
    this.run('DELETE FROM base_copies')
    for (const copy of copies) this.run('INSERT INTO base_copies VALUES (?, ?)', ...copy)
    this.run('UPDATE scan SET boot = ?', bootId() + (copies.length > 0 ? withBaseCopies : ''))
  }

  packs(): PackRow[] {
    return this.#prepare('SELECT id, hash, bytes FROM packs ORDER BY id').all() as PackRow[]
  }

  addPacks(packs: readonly PackRow[]): void {
    for (const { id, hash, bytes } of packs)
      this.run('INSERT INTO packs VALUES (?1, ?2, ?3, ?3)', id, hash, bytes)
  }

  /** The start of the last full scan. Files that have changed since have at least this time. */
  lastScanMs(): number {
    const sql = 'SELECT wall_ms, uptime_ms FROM scan WHERE boot IN (?1, ?1 || ?2)'
    const [last] = this.rows<[number, number]>(sql, bootId(), withBaseCopies)
    // After a reboot, read everything: a power cut can undo writes but keep the files' times.
    if (last === undefined) return 0
    // The clock may have been set back.
    const passedMs = uptimeMs() - last[1]
    return Math.min(last[0], Date.now() - passedMs)
  }

  /** Changes with each scan of all files. */
  scanId(): string {
    return this.rows('SELECT seed, wall_ms FROM scan').join()
  }

  /** Records that a scan of all files begins. */
  beginScan(): void {
    const sql = 'UPDATE scan SET boot = ?, wall_ms = ?, uptime_ms = ?'
    this.run(sql, bootId(), Date.now(), uptimeMs())
  }

  commit(): void {
    this.#db.run('COMMIT')
  }

  [Symbol.dispose](): void {
    for (const statement of this.#statements.values()) statement.finalize()
    this.#db.close()
  }

  #prepare(sql: string): Statement {
    const statement = this.#statements.get(sql) ?? this.#db.prepare(sql)
    this.#statements.set(sql, statement)
    return statement
  }
}

export function bootId(): string {
  return readFileSync('/proc/sys/kernel/random/boot_id', 'utf8')
}

function uptimeMs(): number {
  return Number.parseFloat(readFileSync('/proc/uptime', 'utf8')) * 1000
}

function openDatabase(path: string): Database {
  const db = new Database(path)
  try {
    db.run(`PRAGMA cache_size = -8000; BEGIN; ${tables}`)
    return db
  } catch (cause) {
    db.close()
    throw cause
  }
}
