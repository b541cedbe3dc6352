/** `MEMORY USAGE`: the bytes that a key's rows count toward its app's limit. */
import type { Bytes } from '../../store/redis/codec.ts'
import { unpack } from '../data/encoding.ts'
import type { Head, Keyspace } from '../data/keyspace.ts'
import { SortedSet } from '../data/sorted-set.ts'
import { Stream } from '../data/stream.ts'
import {
  type Command,
  type Family,
  failSyntax,
  integer,
  Options,
  withSubcommands,
} from './arguments.ts'

const [leastSamples, mostSamples] = [200, 100_000]
const mostSampledBytes = 8 * 2 ** 20

function bytesOfMembers(db: Keyspace, head: Head, samples: number): number {
  /** Adds up the rows under a prefix. Given the number of members, it may go by the first ones. */
  const measure = (prefix: Bytes, count?: number, rows = db.store.range(prefix)): number => {
    let [bytes, seen] = [0, 0]
    for (const [key, value] of rows) {
      bytes += prefix.length + key.length + value.length
      seen += head.type === 'list' ? unpack(value).length : 1
      const hasEnough = seen >= samples || bytes >= mostSampledBytes
      if (count !== undefined && hasEnough) return Math.round((bytes * count) / seen)
    }
    return bytes
  }
  const members = db.membersOf(head)
  if (head.type === 'string') return measure(members)
  if (head.type === 'hash' || head.type === 'set') return measure(members, head.count)
  const ordered = db.orderedRowsOf(head)
  let bytes = measure(ordered.prefix, head.count, ordered.range())
  if (head.type === 'list') return bytes
  if (head.type === 'zset') {
    return bytes + measure(`${members}n`, head.count, new SortedSet(db, head).nameRows())
  }
  const stream = new Stream(db, head)
  bytes += measure(stream.groupsPrefix)
  for (const group of stream.groups()) {
    bytes += measure(stream.groupPrefix(group, 'c'))
    bytes += measure(stream.groupPrefix(group, 'p'), group.pendingCount)
  }
  return bytes
}

const usage: Command = (db, words) => {
  let samples = leastSamples
  for (const options = new Options(words, 3); options.left > 0;) {
    const given = options.name() === 'samples' ? integer(options.value()) : failSyntax()
    if (given < 0) failSyntax()
    samples = Math.min(Math.max(given || Infinity, leastSamples), mostSamples)
  }
  const head = db.find(words[2])
  if (head === undefined) return null
  return db.bytesOfHead(head) + (head.id === 0 ? 0 : bytesOfMembers(db, head, samples))
}

export const memoryCommands: Family = { memory: withSubcommands({ usage: [-3, usage] }) }
