/** What hashes, sets and sorted sets have in common. */

import type { Bytes } from '../../store/redis/codec.ts'
import type { Dictionary, Entry } from '../data/dictionary.ts'
import { fail } from '../data/failure.ts'
import type { Keyspace } from '../data/keyspace.ts'
import type { EventName } from '../events.ts'
import { pairs, type Reply } from '../reply.ts'
import type { Args } from '../types.ts'
import {
  atLeast,
  type Command,
  cursorOf,
  failSyntax,
  negatable,
  Options,
  parseScan,
} from './arguments.ts'

type Open = (db: Keyspace, key: Bytes) => Dictionary

export function deleteMembers(dictionary: Dictionary, names: Args, event: EventName): number {
  let count = 0
  for (const name of names) if (dictionary.delete(name)) count++
  if (count > 0) dictionary.save(event)
  return count
}

export function scanMembers(open: Open, show: (entry: Entry) => readonly Reply[]): Command {
  return (db, words) => {
    const start = cursorOf(words[2])
    const dictionary = open(db, words[1])
    if (dictionary.size === 0) return ['0', []]
    const { count, matches } = parseScan(db, words, 3)
    const { cursor, entries } = dictionary.scan(start, count)
    return [String(cursor), entries.filter(([name]) => matches(name)).flatMap(show)]
  }
}

/** `HRANDFIELD` and its like. `option` asks for the values too. */
export function randomMembers(
  open: Open,
  option?: string,
  show?: (value: Bytes) => Reply,
): Command {
  return (db, words) => {
    if (words.length === 2) return open(db, words[1]).sample(1)[0]?.[0] ?? null
    if (option === undefined && words.length > 3) failSyntax()
    const count = negatable(words[2])
    const hasValues = words.length > 3
    if (words.length > 4 || (hasValues && words[3].toLowerCase() !== option)) failSyntax()
    if (hasValues && Math.abs(count) >= 2 ** 62) fail('value is out of range')
    const entries = open(db, words[1]).sample(count)
    if (!hasValues) return entries.map(([name]) => name)
    return pairs(entries.flatMap(([name, value]) => [name, show ? show(value) : value]))
  }
}

/** The `LIMIT` of `SINTERCARD` and `ZINTERCARD`. */
export function parseCardinalityLimit(words: Args, start: number): number {
  let limit = 0
  for (const options = new Options(words, start); options.left > 0;) {
    if (options.name() !== 'limit') failSyntax()
    limit = atLeast(0, options.value(), "LIMIT can't be negative")
  }
  return limit || Infinity
}

export type Operation = 'union' | 'inter' | 'diff'

/** The names that are in all of the dictionaries. */
export function* intersect(dictionaries: readonly Dictionary[]): Generator<Bytes> {
  const [smallest, ...others] = dictionaries.toSorted((a, b) => a.size - b.size)
  for (const [name] of smallest?.entries() ?? []) {
    if (others.every(other => other.get(name) !== undefined)) yield name
  }
}

export function combineNames(operation: Operation, dictionaries: readonly Dictionary[]): Bytes[] {
  if (operation === 'inter') return [...intersect(dictionaries)]
  if (operation === 'union') return [...new Set(dictionaries.flatMap(each => each.names()))]
  const [first, ...others] = dictionaries
  return (first?.names() ?? []).filter(name => others.every(other => other.get(name) === undefined))
}
