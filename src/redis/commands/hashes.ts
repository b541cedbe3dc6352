import type { Bytes } from '../../store/redis/codec.ts'
import { Dictionary } from '../data/dictionary.ts'
import { fail } from '../data/failure.ts'
import type { Keyspace } from '../data/keyspace.ts'
import type { EventName } from '../events.ts'
import { map, ok } from '../reply.ts'
import type { Args } from '../types.ts'
import {
  addDecimals,
  addInt64,
  type Family,
  failArity,
  float,
  int64,
  type Words,
} from './arguments.ts'
import { deleteMembers, randomMembers, scanMembers } from './members.ts'

export function openHash(db: Keyspace, key: Bytes): Dictionary {
  return new Dictionary(db, db.open(key, 'hash'))
}

function setFields(hash: Dictionary, fieldsAndValues: Args, event: EventName = 'hset'): number {
  const before = hash.size
  for (let at = 0; at < fieldsAndValues.length; at += 2) {
    hash.set(fieldsAndValues[at] as Bytes, fieldsAndValues[at + 1] as Bytes)
  }
  hash.save(event)
  return hash.size - before
}

function hset(db: Keyspace, words: Words): number {
  if (words.length % 2 === 1) failArity(words[0])
  return setFields(openHash(db, words[1]), words.slice(2))
}

export const hashCommands: Family = {
  hset,
  hmset(db, words) {
    hset(db, words)
    return ok
  },
  hsetnx(db, [, key, field, value]) {
    const hash = openHash(db, key)
    return hash.get(field) === undefined ? setFields(hash, [field, value]) : 0
  },
  hget: (db, [, key, field]) => openHash(db, key).get(field) ?? null,
  hmget(db, words) {
    const hash = openHash(db, words[1])
    return words.slice(2).map(field => hash.get(field) ?? null)
  },
  hexists: (db, [, key, field]) => Number(openHash(db, key).get(field) !== undefined),
  hstrlen: (db, [, key, field]) => openHash(db, key).get(field)?.length ?? 0,
  hlen: (db, [, key]) => db.open(key, 'hash').count,
  hdel: (db, words) => deleteMembers(openHash(db, words[1]), words.slice(2), 'hdel'),
  hkeys: (db, [, key]) => openHash(db, key).names(),
  hvals: (db, [, key]) => Array.from(openHash(db, key).entries(), ([, value]) => value),
  hgetall(db, [, key]) {
    const flat: Bytes[] = []
    for (const [field, value] of openHash(db, key).entries()) flat.push(field, value)
    return map(flat)
  },
  hincrby(db, [, key, field, amountText]) {
    const amount = int64(amountText)
    const hash = openHash(db, key)
    const sum = addInt64(int64(hash.get(field) ?? '0', 'hash value is not an integer'), amount)
    setFields(hash, [field, String(sum)], 'hincrby')
    return sum
  },
  hincrbyfloat(db, [, key, field, amount]) {
    if (!Number.isFinite(float(amount))) fail('value is NaN or Infinity')
    const hash = openHash(db, key)
    const old = hash.get(field) ?? '0'
    float(old, 'hash value is not a float')
    const sum = addDecimals(old, amount)
    setFields(hash, [field, sum], 'hincrbyfloat')
    return sum
  },
  hrandfield: randomMembers(openHash, 'withvalues'),
  hscan: scanMembers(openHash, entry => entry),
}
