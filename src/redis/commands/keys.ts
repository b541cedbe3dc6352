import type { Bytes } from '../../store/redis/codec.ts'
import { Abort, fail } from '../data/failure.ts'
import type { Head, Keyspace } from '../data/keyspace.ts'
import { interimMark } from '../data/ordered-rows.ts'
import { SortedSet } from '../data/sorted-set.ts'
import type { Row } from '../data/store.ts'
import { notUpgraded, parseDatabase } from '../databases.ts'
import { ok, status } from '../reply.ts'
import type { Args } from '../types.ts'
import {
  type Command,
  cursorOf,
  deadlineOf,
  type Family,
  failSyntax,
  matcherOf,
  Options,
  parseScan,
} from './arguments.ts'
import { dumpOf } from './dump.ts'

const sameObjects = 'source and destination objects are the same'

/** The database that an argument names. */
export function databaseOf({ app, context }: Keyspace, text: Bytes): Keyspace {
  const number = parseDatabase(text)
  if (typeof number === 'string') fail(number)
  // After an ordinary error, the rest of a transaction would run in database 0.
  if (number !== 0 && context.limits.isUpgradePending) throw new Abort(notUpgraded)
  return app.database(number)
}

const del: Command = (db, words) => {
  let count = 0
  for (const key of words.slice(1)) {
    const head = db.find(key)
    if (head === undefined) continue
    db.delete(head)
    count++
  }
  return count
}

const exists: Command = (db, words) => words.slice(1).filter(key => db.find(key)).length

function parseConditions(words: Args): string[] {
  const conditions = words.map(word =>
    /^(?:nx|xx|gt|lt)$/i.test(word) ? word.toLowerCase() : fail(`Unsupported option ${word}`),
  )
  if (conditions.includes('nx') && conditions.some(name => name !== 'nx')) {
    fail('NX and XX, GT or LT options at the same time are not compatible')
  }
  if (conditions.includes('gt') && conditions.includes('lt')) {
    fail('GT and LT options at the same time are not compatible')
  }
  return conditions
}

function expire(unitMs: number, isRelative: boolean): Command {
  return (db, words) => {
    const [name, key, amount] = words
    const conditions = parseConditions(words.slice(3))
    const deadline = deadlineOf(amount, unitMs, isRelative ? db.nowMs : 0, name)
    const head = db.find(key)
    if (head === undefined) return 0
    const old = head.deadline || Infinity
    const holds = {
      nx: !head.deadline,
      xx: !!head.deadline,
      gt: deadline > old,
      lt: deadline < old,
    }
    if (!conditions.every(name => holds[name as keyof typeof holds])) return 0
    head.deadline = deadline
    if (deadline <= db.nowMs) db.delete(head)
    else db.save(head, 'expire')
    return 1
  }
}

function timeLeft(unitMs: number, isRelative: boolean): Command {
  return (db, [, key]) => {
    const head = db.find(key)
    if (head === undefined) return -2
    if (head.deadline === 0) return -1
    return Math.round((head.deadline - (isRelative ? db.nowMs : 0)) / unitMs)
  }
}

function cloneHead(db: Keyspace, { type, deadline, count, data }: Head, key: Bytes): Head {
  return Object.assign(db.replace(key, type), { deadline, count, data })
}

function rename(db: Keyspace, from: Bytes, to: Bytes, mayReplace: boolean): number {
  const source = db.find(from) ?? fail('no such key')
  if (from === to || (!mayReplace && db.find(to))) return 0
  const target = cloneHead(db, source, to)
  target.id = source.id
  target.hidden = source.hidden
  source.id = 0
  db.remove(source)
  db.save(target)
  db.notify('rename_from', from)
  db.notify('rename_to', to)
  return 1
}

/** The rows of a key's members, as they will be once the sweep has deleted the hidden ones. */
function* memberRowsOf(db: Keyspace, head: Head): Generator<Row> {
  const members = db.membersOf(head)
  if (head.hidden.length === 0) return yield* db.store.range(members)
  const ordered = db.orderedRowsOf(head)
  const kind = ordered.prefix.slice(members.length)
  for (const [position, value] of ordered.range()) yield [kind + position, value]
  if (head.type === 'stream') yield* db.store.range(members, 'g', interimMark)
  else if (head.type === 'zset') {
    for (const [name, value] of new SortedSet(db, head).nameRows()) yield [`n${name}`, value]
  }
}

function copyKey(db: Keyspace, source: Head, targetDb: Keyspace, key: Bytes): void {
  const target = cloneHead(targetDb, source, key)
  if (source.id !== 0) {
    const rows = [...memberRowsOf(db, source)]
    const members = targetDb.membersOf(target)
    for (const [row, value] of rows) db.store.put(members + row, value)
  }
  targetDb.save(target)
}

const copy: Command = (db, words) => {
  const [, from, to] = words
  let mayReplace = false
  let targetDb = db
  for (const options = new Options(words, 3); options.left > 0;) {
    const name = options.name()
    if (name === 'db') targetDb = databaseOf(db, options.value())
    else mayReplace = name === 'replace' || failSyntax()
  }
  if (from === to && targetDb === db) fail(sameObjects)
  const source = db.find(from)
  if (source === undefined || (!mayReplace && targetDb.find(to))) return 0
  copyKey(db, source, targetDb, to)
  targetDb.notify('copy_to', to)
  return 1
}

/** The members are copied, since `FLUSHDB` discards all rows under the prefix of a database. */
const move: Command = (db, [, key, index]) => {
  const targetDb = databaseOf(db, index)
  if (targetDb === db) fail(sameObjects)
  const source = db.find(key)
  if (source === undefined || targetDb.find(key)) return 0
  // A full app may move keys. The check frees the rows that its earlier moves have left behind.
  db.app.isFull()
  copyKey(db, source, targetDb, key)
  db.remove(source)
  db.notify('move_from', key)
  targetDb.notify('move_to', key)
  return 1
}

export const keyCommands: Family = {
  del,
  unlink: del,
  exists,
  touch: exists,
  copy,
  expire: expire(1000, true),
  pexpire: expire(1, true),
  expireat: expire(1000, false),
  pexpireat: expire(1, false),
  ttl: timeLeft(1000, true),
  pttl: timeLeft(1, true),
  expiretime: timeLeft(1000, false),
  pexpiretime: timeLeft(1, false),
  persist(db, [, key]) {
    const head = db.find(key)
    if (!head?.deadline) return 0
    head.deadline = 0
    db.save(head, 'persist')
    return 1
  },
  type: (db, [, key]) => status(db.find(key)?.type ?? 'none'),
  rename(db, [, from, to]) {
    rename(db, from, to, true)
    return ok
  },
  renamenx: (db, [, from, to]) => rename(db, from, to, false),
  move,
  randomkey: db => db.randomKey() ?? null,
  keys(db, [, pattern]) {
    const matches = matcherOf(db, pattern)
    const keys: Bytes[] = []
    let cursor = 0
    do {
      const page = db.scan(cursor, 1000)
      for (const { key } of page.heads) if (matches(key)) keys.push(key)
      cursor = page.cursor
    } while (cursor !== 0)
    return keys
  },
  scan(db, words) {
    const start = cursorOf(words[1])
    const { count, type, hasDumps, matches } = parseScan(db, words, 2)
    const { cursor, heads } = db.scan(start, count)
    const found = heads.filter(
      head => (type === undefined || type === head.type) && matches(head.key),
    )
    const page = [String(cursor), found.map(head => head.key)]
    if (!hasDumps) return page
    // Only a key without rows of its own is known to be small.
    const small = found.filter(head => head.id === 0 && head.type !== 'stream')
    return [...page, small.flatMap(head => [head.key, head.deadline, dumpOf(db, head)])]
  },
}
