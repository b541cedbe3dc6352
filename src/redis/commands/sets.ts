import type { Bytes } from '../../store/redis/codec.ts'
import { Dictionary } from '../data/dictionary.ts'
import { fail } from '../data/failure.ts'
import type { Keyspace } from '../data/keyspace.ts'
import { take } from '../data/store.ts'
import type { EventName } from '../events.ts'
import { type Reply, set } from '../reply.ts'
import type { Args } from '../types.ts'
import { atLeast, type Command, type Family, failSyntax, isInt64, positive } from './arguments.ts'
import {
  combineNames,
  deleteMembers,
  intersect,
  type Operation,
  parseCardinalityLimit,
  randomMembers,
  scanMembers,
} from './members.ts'

export function openSet(db: Keyspace, key: Bytes): Dictionary {
  return new Dictionary(db, db.open(key, 'set'))
}

function add(target: Dictionary, members: Args, event?: EventName): number {
  let count = 0
  for (const member of members) if (target.set(member, '')) count++
  if (count > 0) target.save(event)
  return count
}

/** Redis keeps a small set of integers in their order, and programs have come to rely on it. */
function membersReply(members: Bytes[]): Reply {
  const isSorted = members.length <= 512 && members.every(isInt64)
  return set(isSorted ? members.sort((a, b) => Number(BigInt(a) - BigInt(b))) : members)
}

function combine(db: Keyspace, operation: Operation, keys: Args): Bytes[] {
  const sets = keys.map(key => openSet(db, key))
  return combineNames(operation, sets)
}

function combining(operation: Operation): Command {
  return (db, words) => membersReply(combine(db, operation, words.slice(1)))
}

function storing(operation: Operation): Command {
  return (db, words) => {
    const members = combine(db, operation, words.slice(2))
    db.storeResult(words[1], 'set', `s${operation}store`, head =>
      add(new Dictionary(db, head), members),
    )
    return members.length
  }
}

export const setCommands: Family = {
  sadd: (db, words) => add(openSet(db, words[1]), words.slice(2), 'sadd'),
  srem: (db, words) => deleteMembers(openSet(db, words[1]), words.slice(2), 'srem'),
  scard: (db, [, key]) => db.open(key, 'set').count,
  smembers: (db, [, key]) => membersReply(openSet(db, key).names()),
  sismember: (db, [, key, member]) => Number(openSet(db, key).get(member) !== undefined),
  smismember(db, words) {
    const members = openSet(db, words[1])
    return words.slice(2).map(member => Number(members.get(member) !== undefined))
  },
  smove(db, [, from, to, member]) {
    if (db.find(from) === undefined) return 0
    const [source, target] = [openSet(db, from), openSet(db, to)]
    if (source.get(member) === undefined) return 0
    if (from === to) return 1
    deleteMembers(source, [member], 'srem')
    add(target, [member], 'sadd')
    return 1
  },
  spop(db, words) {
    if (words.length > 3) failSyntax()
    const count = words.length === 3 ? positive(words[2]) : 1
    const source = openSet(db, words[1])
    const members = source.sample(count).map(([member]) => member)
    deleteMembers(source, members, 'spop')
    return words.length === 3 ? set(members) : (members[0] ?? null)
  },
  srandmember: randomMembers(openSet),
  sscan: scanMembers(openSet, ([member]) => [member]),
  sunion: combining('union'),
  sinter: combining('inter'),
  sdiff: combining('diff'),
  sunionstore: storing('union'),
  sinterstore: storing('inter'),
  sdiffstore: storing('diff'),
  sintercard(db, words) {
    const count = atLeast(1, words[1], 'numkeys should be greater than 0')
    if (count > words.length - 2) fail("Number of keys can't be greater than number of args")
    const limit = parseCardinalityLimit(words, 2 + count)
    return take(intersect(words.slice(2, 2 + count).map(key => openSet(db, key))), limit).length
  },
}
