import type { Bytes } from '../../store/redis/codec.ts'
import { fail } from '../data/failure.ts'
import type { Keyspace } from '../data/keyspace.ts'
import { type Chunk, List } from '../data/list.ts'
import { take } from '../data/store.ts'
import { nullArray, ok, type Reply } from '../reply.ts'
import type { Args } from '../types.ts'
import {
  atLeast,
  Blocked,
  type Command,
  cursorOf,
  type Family,
  failArity,
  failSyntax,
  integer,
  isSecond,
  negatable,
  Options,
  parseMultiPop,
  parseScan,
  positive,
  sliceOf,
  timeoutMsOf,
} from './arguments.ts'

export function openList(db: Keyspace, key: Bytes): List {
  return new List(db, db.open(key, 'list'))
}

function pushTo(list: List, values: Args, isRight: boolean): number {
  list.push(values, isRight)
  list.save(isRight ? 'rpush' : 'lpush')
  return list.size
}

function pushing(isRight: boolean, mustExist: boolean): Command {
  return (db, words) => {
    const list = openList(db, words[1])
    return mustExist && list.size === 0 ? 0 : pushTo(list, words.slice(2), isRight)
  }
}

/** Pops from the first of the keys that exists. */
function popFirst(db: Keyspace, keys: Args, count: number, isRight: boolean) {
  const key = keys.find(each => db.find(each, 'list'))
  if (key === undefined) return undefined
  const list = openList(db, key)
  const items = list.pop(count, isRight)
  if (count > 0) list.save(isRight ? 'rpop' : 'lpop')
  return [key, items] as const
}

function popping(isRight: boolean): Command {
  return (db, words) => {
    if (words.length > 3) failArity(words[0])
    if (words.length === 2) return popFirst(db, [words[1]], 1, isRight)?.[1][0] ?? null
    return popFirst(db, [words[1]], positive(words[2]), isRight)?.[1] ?? nullArray
  }
}

function blockingPop(isRight: boolean): Command {
  return (db, words) => {
    const timeoutMs = timeoutMsOf(words.at(-1) as Bytes)
    const keys = words.slice(1, -1)
    return popFirst(db, keys, 1, isRight)?.flat() ?? new Blocked(keys, timeoutMs, words)
  }
}

function move(db: Keyspace, from: Bytes, to: Bytes, isFromRight: boolean, isToRight: boolean) {
  const source = openList(db, from)
  if (source.size === 0) return null
  const target = from === to ? source : openList(db, to)
  const items = source.pop(1, isFromRight)
  pushTo(target, items, isToRight)
  source.save(isFromRight ? 'rpop' : 'lpop')
  return items[0] ?? null
}

const isRightSide = (word: Bytes) => isSecond(word, 'left', 'right')

const lrange: Command = (db, [, key, startText, stopText]) => {
  const [start, stop] = [integer(startText), integer(stopText)]
  const list = openList(db, key)
  const [offset, count] = sliceOf(start, stop, list.size)
  const fromRight = list.size - offset - count
  if (offset <= fromRight) return list.slice({ isReverse: false, offset, count })
  return list.slice({ isReverse: true, offset: fromRight, count }).reverse()
}

const ltrim: Command = (db, [, key, startText, stopText]) => {
  const [start, stop] = [integer(startText), integer(stopText)]
  const list = openList(db, key)
  const [offset, count] = sliceOf(start, stop, list.size)
  if (list.size === 0) return ok
  if (count === 0) {
    db.notify('ltrim', key)
    db.delete(db.open(key, 'list'))
  } else {
    list.drop(offset, false)
    list.drop(list.size - count, true)
    list.save('ltrim')
  }
  return ok
}

const lrem: Command = (db, [, key, countText, value]) => {
  const count = integer(countText)
  const most = Math.abs(count) || Infinity
  const list = openList(db, key)
  const changed: Chunk[] = []
  let removed = 0
  for (const chunk of list.chunks(count < 0)) {
    const { items } = chunk
    const before = removed
    for (; removed < most; removed++) {
      const at = count < 0 ? items.lastIndexOf(value) : items.indexOf(value)
      if (at < 0) break
      list.release(items.splice(at, 1))
    }
    if (removed > before) changed.push(chunk)
    else list.release(items)
    if (removed === most) break
  }
  if (removed === 0) return 0
  list.update(changed, -removed)
  list.save('lrem')
  return removed
}

const linsert: Command = (db, [, key, side, pivot, value]) => {
  const isAfter = isSecond(side, 'before', 'after')
  const list = openList(db, key)
  if (list.size === 0) return 0
  const chunk = list.chunks(false).find(({ items }) => items.includes(pivot))
  if (chunk === undefined) return -1
  chunk.items.splice(chunk.items.indexOf(pivot) + Number(isAfter), 0, value)
  list.update([chunk], 1)
  list.save('linsert')
  return list.size
}

const zeroRank =
  "RANK can't be zero: use 1 to start from the first match, 2 from the second ... " +
  'or use negative to start from the end of the list'

const lpos: Command = (db, words) => {
  let rank = 1
  let count: number | undefined
  let longest = 0
  for (const options = new Options(words, 3); options.left > 0;) {
    const [name, value] = [options.name(), options.value()]
    if (name === 'rank') rank = negatable(value) || fail(zeroRank)
    else if (name === 'count') count = atLeast(0, value, "COUNT can't be negative")
    else if (name === 'maxlen') longest = atLeast(0, value, "MAXLEN can't be negative")
    else failSyntax()
  }
  const list = openList(db, words[1])
  function* indexes(): Generator<Reply> {
    let seen = 0
    for (const item of list.items(rank < 0)) {
      if (item === words[2]) yield rank < 0 ? list.size - 1 - seen : seen
      if (++seen === longest) return
    }
  }
  const found = take(indexes(), (count ?? 1) || Infinity, Math.abs(rank) - 1)
  return count === undefined ? (found[0] ?? null) : found
}

/** Lets an export read a long list, for which `LRANGE` would walk to each offset. */
const scan: Command = (db, words) => {
  const start = cursorOf(words[2])
  const { count, matches } = parseScan(db, words, 3)
  const { cursor, items } = openList(db, words[1]).scan(start, count)
  return [String(cursor), items.filter(matches)]
}

export const listCommands: Family = {
  'fnd.lscan': scan,
  lpush: pushing(false, false),
  rpush: pushing(true, false),
  lpushx: pushing(false, true),
  rpushx: pushing(true, true),
  lpop: popping(false),
  rpop: popping(true),
  blpop: blockingPop(false),
  brpop: blockingPop(true),
  llen: (db, [, key]) => db.open(key, 'list').count,
  lrange,
  ltrim,
  lrem,
  linsert,
  lpos,
  lindex(db, [, key, index]) {
    const list = openList(db, key)
    const found = list.size === 0 ? undefined : list.locate(integer(index))
    return found?.[0].items[found[1]] ?? null
  },
  lset(db, [, key, index, value]) {
    const list = openList(db, key)
    if (list.size === 0) fail('no such key')
    const [chunk, at] = list.locate(integer(index)) ?? fail('index out of range')
    chunk.items[at] = value
    list.update([chunk], 0)
    list.save('lset')
    return ok
  },
  rpoplpush: (db, [, from, to]) => move(db, from, to, true, false),
  lmove: (db, [, from, to, fromSide, toSide]) =>
    move(db, from, to, isRightSide(fromSide), isRightSide(toSide)),
  brpoplpush(db, words) {
    const [, from, to, timeout] = words
    const timeoutMs = timeoutMsOf(timeout)
    return move(db, from, to, true, false) ?? new Blocked([from], timeoutMs, words, null)
  },
  blmove(db, words) {
    const [, from, to, fromSide, toSide, timeout] = words
    const sides = [isRightSide(fromSide), isRightSide(toSide)] as const
    const timeoutMs = timeoutMsOf(timeout)
    return move(db, from, to, ...sides) ?? new Blocked([from], timeoutMs, words, null)
  },
  lmpop(db, words) {
    const { keys, count, isReverse } = parseMultiPop(words.slice(1), 'left', 'right')
    return popFirst(db, keys, count, isReverse) ?? nullArray
  },
  blmpop(db, words) {
    const { keys, count, isReverse } = parseMultiPop(words.slice(2), 'left', 'right')
    const timeoutMs = timeoutMsOf(words[1])
    return popFirst(db, keys, count, isReverse) ?? new Blocked(keys, timeoutMs, words)
  },
}
