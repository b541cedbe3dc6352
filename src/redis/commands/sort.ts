import type { Bytes } from '../../store/redis/codec.ts'
import { fail } from '../data/failure.ts'
import type { Keyspace } from '../data/keyspace.ts'
import { List } from '../data/list.ts'
import { everything } from '../data/sorted-set.ts'
import type { Args } from '../types.ts'
import { type Command, type Family, failSyntax, integer, Options, toFloat } from './arguments.ts'
import { openHash } from './hashes.ts'
import { openList } from './lists.ts'
import { openSet } from './sets.ts'
import { openSortedSet } from './sorted-sets.ts'

function parseSort(words: Args, mayStore: boolean) {
  const sort = { isDescending: false, isAlpha: false, offset: 0, count: -1, gets: [] as Bytes[] }
  let by: Bytes | undefined
  let target: Bytes | undefined
  for (const options = new Options(words, 2); options.left > 0;) {
    const name = options.name()
    if (name === 'asc' || name === 'desc') sort.isDescending = name === 'desc'
    else if (name === 'alpha') sort.isAlpha = true
    else if (name === 'by') by = options.value()
    else if (name === 'get') sort.gets.push(options.value())
    else if (name === 'store' && mayStore) target = options.value()
    else if (name === 'limit' && options.left >= 2) {
      sort.offset = Math.max(integer(options.value()), 0)
      sort.count = integer(options.value())
    } else failSyntax()
  }
  return { ...sort, by, target }
}

/** The value that a pattern such as `user:*->name` names for an item. */
function lookUp(db: Keyspace, pattern: Bytes, item: Bytes): Bytes | null {
  db.store.charge(1, item.length + pattern.length)
  if (pattern === '#') return item
  const star = pattern.indexOf('*')
  if (star < 0) return null
  const arrow = pattern.indexOf('->', star)
  const field = arrow < 0 ? '' : pattern.slice(arrow + 2)
  const key = pattern.slice(0, star) + item + pattern.slice(star + 1, field ? arrow : undefined)
  const head = db.find(key)
  if (head?.type !== (field ? 'hash' : 'string')) return null
  return field ? (openHash(db, key).get(field) ?? null) : db.readString(head)
}

function numberOf(text: Bytes | null): number {
  const value = toFloat(text?.trimStart() || '0')
  return Number.isNaN(value) ? fail("One or more scores can't be converted into double") : value
}

function compare<T>(a: T, b: T): number {
  return Number(a > b) - Number(a < b)
}

function itemsOf(db: Keyspace, key: Bytes): Bytes[] {
  const type = db.find(key)?.type
  if (type === 'set') return openSet(db, key).names().sort()
  if (type === 'zset')
    return Array.from(openSortedSet(db, key).between(everything), ([name]) => name)
  return [...openList(db, key).items(false)]
}

function sorting(mayStore: boolean): Command {
  return (db, words) => {
    const { isDescending, isAlpha, offset, count, gets, by, target } = parseSort(words, mayStore)
    let items = itemsOf(db, words[1])
    if (by === undefined || by.includes('*')) {
      const weighed = items.map(item => {
        const weight = lookUp(db, by ?? '#', item)
        return { item, weight: isAlpha ? (weight ?? '') : numberOf(weight) }
      })
      weighed.sort((a, b) => compare(a.weight, b.weight) || compare(a.item, b.item))
      items = weighed.map(({ item }) => item)
    }
    if (isDescending) items.reverse()
    const patterns = gets.length > 0 ? gets : ['#']
    const values = items
      .slice(offset, count < 0 ? undefined : offset + count)
      .flatMap(item => patterns.map(pattern => lookUp(db, pattern, item)))
    if (target === undefined) return values
    const stored = values.map(value => value ?? '')
    db.storeResult(target, 'list', 'sortstore', head => {
      const list = new List(db, head)
      if (stored.length > 0) list.push(stored, true)
      list.save()
    })
    return stored.length
  }
}

export const sortCommands: Family = { sort: sorting(true), sort_ro: sorting(false) }
