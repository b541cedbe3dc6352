import type { Bytes } from '../../store/redis/codec.ts'
import { fail } from '../data/failure.ts'
import type { Keyspace } from '../data/keyspace.ts'
import { editString } from '../data/string-editor.ts'
import type { EventName } from '../events.ts'
import { inPairs, map, ok, type Reply } from '../reply.ts'
import {
  addDecimals,
  addInt64,
  type Command,
  deadlineOf,
  type Family,
  failArity,
  failExpireTime,
  failSyntax,
  float,
  int64,
  integer,
  largestInt64,
  Options,
  type Words,
} from './arguments.ts'

function get(db: Keyspace, key: Bytes): Bytes | null {
  const head = db.find(key, 'string')
  return head === undefined ? null : db.readString(head)
}

/** Without a deadline the key keeps the one that it has. */
function put(db: Keyspace, event: EventName, key: Bytes, value: Bytes, deadline?: number): void {
  db.writeString(key, value, deadline)
  db.notify(event, key)
  if (deadline) db.notify('expire', key)
}

const expiryUnits = new Set(['ex', 'px', 'exat', 'pxat'])

function expiryOf(db: Keyspace, unit: string, amount: Bytes, command: Bytes): number {
  if (integer(amount) <= 0) failExpireTime(command)
  const baseMs = unit.endsWith('at') ? 0 : db.nowMs
  return deadlineOf(amount, unit[0] === 'e' ? 1000 : 1, baseMs, command)
}

/** The options of `SET`, or those of `GETEX`. One may be repeated, but not contradicted. */
function parseOptions(words: Words, isSet: boolean) {
  let condition: string | undefined
  let expiry: string | undefined
  let amount: Bytes | undefined
  let returnsOld = false
  for (const options = new Options(words, isSet ? 3 : 2); options.left > 0;) {
    const name = options.name()
    if (expiryUnits.has(name) || name === (isSet ? 'keepttl' : 'persist')) {
      if (expiry !== undefined && expiry !== name) failSyntax()
      expiry = name
      if (expiryUnits.has(name)) amount = options.value()
    } else if (isSet && (name === 'nx' || name === 'xx')) {
      if (condition !== undefined && condition !== name) failSyntax()
      condition = name
    } else if (isSet && name === 'get') returnsOld = true
    else failSyntax()
  }
  return { condition, expiry, amount, returnsOld }
}

const set: Command = (db, words) => {
  const [name, key, value] = words
  const { condition, expiry = '', amount, returnsOld } = parseOptions(words, true)
  const deadline = amount === undefined ? 0 : expiryOf(db, expiry, amount, name)
  const reply = returnsOld ? get(db, key) : ok
  if (condition !== undefined && (condition === 'nx') === (db.find(key) !== undefined)) {
    return returnsOld ? reply : null
  }
  put(db, 'set', key, value, expiry === 'keepttl' ? undefined : deadline)
  return reply
}

const getex: Command = (db, words) => {
  const { expiry = '', amount } = parseOptions(words, false)
  const head = db.find(words[1], 'string')
  if (head === undefined) return null
  const value = db.readString(head)
  if (amount !== undefined) {
    head.deadline = expiryOf(db, expiry, amount, words[0])
    if (head.deadline <= db.nowMs) db.delete(head)
    else db.save(head, 'expire')
  } else if (expiry === 'persist' && head.deadline !== 0) {
    head.deadline = 0
    db.save(head, 'persist')
  }
  return value
}

function setWithExpiry(unit: string): Command {
  return (db, [name, key, amount, value]) => {
    put(db, 'set', key, value, expiryOf(db, unit, amount, name))
    return ok
  }
}

function setMany(db: Keyspace, words: Words, isOnlyNew: boolean): number {
  if (words.length % 2 === 0) failArity(words[0])
  const entries = inPairs(words.slice(1))
  if (isOnlyNew && entries.some(([key]) => db.find(key))) return 0
  for (const [key, value] of entries) put(db, 'set', key, value, 0)
  return 1
}

function increment(db: Keyspace, key: Bytes, amount: bigint): Reply {
  const sum = addInt64(int64(get(db, key) ?? '0'), amount)
  put(db, 'incrby', key, String(sum))
  return sum
}

const getrange: Command = (db, [, key, startText, endText]) => {
  const [start, end] = [integer(startText), integer(endText)]
  const head = db.open(key, 'string')
  if (end < 0 && start < 0 && start > end) return ''
  const clamp = (index: number) => (index < 0 ? Math.max(index + head.count, 0) : index)
  return db.readSubstring(head, clamp(start), clamp(end) + 1)
}

const setrange: Command = (db, [, key, offsetText, part]) => {
  const offset = integer(offsetText)
  if (offset < 0) fail('offset is out of range')
  const string = editString(db, key)
  if (part === '') return string.length
  string.write(offset, part)
  string.save('setrange')
  return string.length
}

/** The runs of a longest common subsequence, from the last to the first. */
function commonRuns(a: Bytes, b: Bytes): { inA: number; inB: number; length: number }[] {
  const width = b.length + 1
  const lengths = new Uint16Array((a.length + 1) * width)
  const at = (i: number, j: number) => lengths[i * width + j] ?? 0
  for (let i = 1; i <= a.length; i++) {
    for (let j = 1; j <= b.length; j++) {
      lengths[i * width + j] =
        a[i - 1] === b[j - 1] ? at(i - 1, j - 1) + 1 : Math.max(at(i - 1, j), at(i, j - 1))
    }
  }
  const runs = []
  for (let i = a.length, j = b.length; i > 0 && j > 0;) {
    let length = 0
    for (; i > 0 && j > 0 && a[i - 1] === b[j - 1]; i--, j--) length++
    if (length > 0) runs.push({ inA: i, inB: j, length })
    else if (at(i - 1, j) > at(i, j - 1)) i--
    else j--
  }
  return runs
}

const lcs: Command = (db, words) => {
  const [a = '', b = ''] = [words[1], words[2]].map(key => {
    if ((db.find(key)?.type ?? 'string') === 'string') return get(db, key) ?? ''
    return fail('The specified keys must contain string values')
  })
  const flags = new Set<string>()
  let shortest = 0
  for (const options = new Options(words, 3); options.left > 0;) {
    const name = options.name()
    if (name === 'minmatchlen') shortest = integer(options.value())
    else flags.add(['idx', 'len', 'withmatchlen'].includes(name) ? name : failSyntax())
  }
  if (flags.has('idx') && flags.has('len')) {
    fail('If you want both the length and indexes, please just use IDX.')
  }
  db.store.charge((a.length * b.length) / 32)
  const runs = commonRuns(a, b)
  const common = runs.reduce((text, run) => a.slice(run.inA, run.inA + run.length) + text, '')
  if (!flags.has('idx')) return flags.has('len') ? common.length : common
  const matches = runs
    .filter(run => run.length >= shortest)
    .map(({ inA, inB, length }) => [
      [inA, inA + length - 1],
      [inB, inB + length - 1],
      ...(flags.has('withmatchlen') ? [length] : []),
    ])
  return map(['matches', matches, 'len', common.length])
}

export const stringCommands: Family = {
  get: (db, words) => get(db, words[1]),
  set,
  getex,
  getrange,
  substr: getrange,
  setrange,
  lcs,
  setex: setWithExpiry('ex'),
  psetex: setWithExpiry('px'),
  setnx: (db, words) => setMany(db, words, true),
  msetnx: (db, words) => setMany(db, words, true),
  mset(db, words) {
    setMany(db, words, false)
    return ok
  },
  mget: (db, words) =>
    words.slice(1).map(key => (db.find(key)?.type === 'string' ? get(db, key) : null)),
  getset(db, [, key, value]) {
    const old = get(db, key)
    put(db, 'set', key, value, 0)
    return old
  },
  getdel(db, [, key]) {
    const old = get(db, key)
    db.delete(db.open(key, 'string'))
    return old
  },
  strlen: (db, [, key]) => db.open(key, 'string').count,
  append(db, [, key, tail]) {
    const string = editString(db, key)
    string.write(string.length, tail)
    string.save('append')
    return string.length
  },
  incr: (db, [, key]) => increment(db, key, 1n),
  decr: (db, [, key]) => increment(db, key, -1n),
  incrby: (db, [, key, amount]) => increment(db, key, int64(amount)),
  decrby(db, [, key, amount]) {
    if (int64(amount) < -largestInt64) fail('decrement would overflow')
    return increment(db, key, -int64(amount))
  },
  incrbyfloat(db, [, key, amount]) {
    const old = get(db, key) ?? '0'
    float(old)
    float(amount)
    const sum = addDecimals(old, amount)
    put(db, 'incrbyfloat', key, sum)
    return sum
  },
}
