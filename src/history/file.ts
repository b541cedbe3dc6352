/**
 * The history's SQLite file. It blocks on the disk, so a server uses it from a thread. Rows are
 * ordered by time first: a write appends, expiry cuts off the start, and a series is at most one
 * lookup for each minute. Apps and `everything` have rows of their own, so their series cost no
 * more than a function's.
 */
import { Database } from 'bun:sqlite'
import { existsSync, rmSync } from 'node:fs'
import {
  addFunction,
  decodeFigures,
  encodeFigures,
  type Figures,
  merge,
  mergeInto,
} from './figures.ts'
import {
  everything,
  type FunctionsQuery,
  floorTo,
  hourMs,
  keptMs,
  minuteMs,
  type Query,
  type Resolution,
  resolutionOf,
  type SeriesQuery,
} from './query.ts'
import { decodeRows, encodeRow } from './rows.ts'

/** One minute's figures, as rows with the key `<app id>/<function id>`. */
export interface MinuteRows {
  readonly startMs: number
  readonly rows: string
}

export interface WriteTask {
  readonly kind: 'write'
  readonly minutes: readonly MinuteRows[]
  readonly bytesMax: number
  /** All functions and apps, separated by spaces. If given, the rows of others are deleted. */
  readonly existingIds: string | undefined
}

export interface ReadTask {
  readonly kind: 'read'
  readonly query: Query
  /** The minutes that are not in the file yet. */
  readonly minutes: readonly MinuteRows[]
}

export type Task = (WriteTask | ReadTask) & { readonly path: string; readonly nowMs: number }

export interface TaskResult {
  /** Without the file, a read has those of the given minutes. Absent if the task did not run. */
  readonly rows?: string
  /** Set if the file could not be used. */
  readonly failure?: string | undefined
  /** Set if the file was damaged, and has been deleted. */
  readonly damage?: string | undefined
}

const schema = `
  CREATE TABLE IF NOT EXISTS subjects (
    id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE, app_id TEXT
  ) STRICT;
  CREATE TABLE IF NOT EXISTS figures (
    resolution INTEGER, start_ms INTEGER, subject INTEGER, value TEXT NOT NULL,
    PRIMARY KEY (resolution, start_ms, subject)
  ) STRICT, WITHOUT ROWID`
const valueSql = 'SELECT value FROM figures WHERE resolution = ? AND start_ms = ? AND subject = ?'
const resolutions = [minuteMs, hourMs] as const
/** In a full file, hours give way to the minutes of this long. */
const minutesKeptMsMin = 2 * hourMs

/** Never throws. */
export function runTask(task: Task): TaskResult {
  try {
    return { rows: runOnFile(task) }
  } catch (cause) {
    if (!isDamage(cause)) return failed(task, cause)
    try {
      for (const suffix of ['', '-journal']) rmSync(task.path + suffix, { force: true })
      return { rows: runOnFile(task), damage: (cause as Error).message }
    } catch (again) {
      return failed(task, again)
    }
  }
}

function isDamage(cause: unknown): boolean {
  const { code = '' } = cause as { code?: string }
  return cause instanceof SyntaxError || /^SQLITE_(CORRUPT|NOTADB)/.test(code)
}

function failed(task: Task, cause: unknown): TaskResult {
  return { rows: task.kind === 'read' ? read(task) : '', failure: (cause as Error).message }
}

function runOnFile(task: Task): string {
  if (task.kind === 'read' && !existsSync(task.path)) return read(task)
  const db = new Database(task.path)
  try {
    // Only takes effect in a new file; setting it in an old one would write to it.
    if (pragma(db, 'page_count') === 0) db.run('PRAGMA auto_vacuum = FULL')
    db.run(schema)
    if (task.kind === 'read') return read(task, db)
    db.transaction(() => write(db, task, task.nowMs))()
    return ''
  } finally {
    db.close()
  }
}

function pragma(db: Database, name: string): number {
  return Number(db.query(`PRAGMA ${name}`).values()[0]?.[0])
}

/** Each function's figures, followed by those of the apps and of everything. */
function* subjectsOf({ rows }: MinuteRows): Generator<[string, string | null, Figures]> {
  const totals = new Map<string, Figures>()
  for (const [key, figures] of decodeRows(rows)) {
    const [appId = '', fnId = ''] = key.split('/')
    yield [fnId, appId, figures]
    for (const name of [appId, everything]) mergeInto(totals, name, figures, addFunction)
  }
  for (const [name, figures] of totals) yield [name, null, figures]
}

function idOf(db: Database, name: string): number | undefined {
  return db.query<{ id: number }, [string]>('SELECT id FROM subjects WHERE name = ?').get(name)?.id
}

function storedAt(db: Database, ...key: [Resolution, number, number]): Figures | undefined {
  const row = db.query<{ value: string }, number[]>(valueSql).get(...key)
  return row === null ? undefined : decodeFigures(row.value)
}

function write(db: Database, { minutes, existingIds, bytesMax }: WriteTask, nowMs: number): void {
  const addSubject = db.query('INSERT INTO subjects (name, app_id) VALUES (?, ?)')
  const put = db.query('INSERT OR REPLACE INTO figures VALUES (?, ?, ?, ?)')
  for (const minute of minutes) {
    for (const [name, appId, figures] of subjectsOf(minute)) {
      const id = idOf(db, name) ?? Number(addSubject.run(name, appId).lastInsertRowid)
      for (const resolution of resolutions) {
        const startMs = floorTo(minute.startMs, resolution)
        const stored = storedAt(db, resolution, startMs, id)
        put.run(resolution, startMs, id, encodeFigures(stored ? merge(stored, figures) : figures))
      }
    }
  }
  if (existingIds !== undefined) deleteOthers(db, [everything, ...existingIds.split(' ')])
  for (const resolution of resolutions) deleteUntil(db, resolution, nowMs - keptMs[resolution])
  shrink(db, bytesMax, nowMs)
}

function deleteOthers(db: Database, names: readonly string[]): void {
  const sql = 'DELETE FROM subjects WHERE name NOT IN (SELECT value FROM json_each(?))'
  if (db.run(sql, [JSON.stringify(names)]).changes === 0) return
  db.run('DELETE FROM figures WHERE subject NOT IN (SELECT id FROM subjects)')
}

function deleteUntil(db: Database, resolution: Resolution, startMs: number): void {
  db.query('DELETE FROM figures WHERE resolution = ? AND start_ms <= ?').run(resolution, startMs)
}

function oldestMs(db: Database, resolution: Resolution): number {
  const sql = 'SELECT min(start_ms) AS ms FROM figures WHERE resolution = ?'
  return db.query<{ ms: number | null }, [number]>(sql).get(resolution)?.ms ?? Infinity
}

function shrink(db: Database, bytesMax: number, nowMs: number): void {
  const pagesMax = bytesMax / pragma(db, 'page_size')
  while (pragma(db, 'page_count') - pragma(db, 'freelist_count') > pagesMax) {
    const [minute, hour] = [oldestMs(db, minuteMs), oldestMs(db, hourMs)]
    const recentMs = nowMs - minutesKeptMsMin
    if (minute === Infinity && hour === Infinity) return
    const isMinute = minute < recentMs || (hour >= recentMs && minute !== Infinity)
    deleteUntil(db, isMinute ? minuteMs : hourMs, isMinute ? minute : hour)
  }
}

function read({ query, minutes, nowMs }: ReadTask & Task, db?: Database): string {
  const found = new Map<string, Figures>()
  const stepOf = (ms: number) => String(floorTo(ms, query.stepMs))
  if (db !== undefined && query.kind === 'series') {
    for (const [ms, figures] of storedSeries(db, query, nowMs))
      mergeInto(found, stepOf(ms), figures)
  } else if (db !== undefined && query.kind === 'functions') {
    for (const { name, value } of storedFunctions(db, query))
      mergeInto(found, name, decodeFigures(value))
  }
  for (const minute of minutes) {
    for (const [name, appId, figures] of subjectsOf(minute)) {
      if (query.kind === 'functions' && appId !== null) mergeInto(found, name, figures)
      if (query.kind === 'series' && name === query.subject)
        mergeInto(found, stepOf(minute.startMs), figures)
    }
  }
  return Array.from(found, ([key, figures]) => encodeRow(key, figures)).join('')
}

function* storedSeries(
  db: Database,
  query: SeriesQuery,
  nowMs: number,
): Generator<[number, Figures]> {
  const id = idOf(db, query.subject)
  if (id === undefined) return
  const resolution = resolutionOf(query)
  const fromMs = Math.max(query.fromMs, floorTo(nowMs - keptMs[resolution], resolution))
  for (let ms = fromMs; ms < query.toMs && ms <= nowMs; ms += resolution) {
    const figures = storedAt(db, resolution, ms, id)
    if (figures !== undefined) yield [ms, figures]
  }
}

function storedFunctions(db: Database, query: FunctionsQuery) {
  const sql = `SELECT name, value FROM figures CROSS JOIN subjects ON id = subject
    WHERE resolution = ? AND start_ms >= ? AND start_ms < ? AND app_id = coalesce(?, app_id)`
  return db
    .query<{ name: string; value: string }, (number | string | null)[]>(sql)
    .iterate(resolutionOf(query), query.fromMs, query.toMs, query.appId ?? null)
}
