/** `XREAD` and `XREADGROUP`. */

import type { Bytes } from '../../store/redis/codec.ts'
import { fail } from '../data/failure.ts'
import type { Keyspace } from '../data/keyspace.ts'
import { take } from '../data/store.ts'
import { formatId, type Group, type Stream, type StreamId } from '../data/stream.ts'
import { nullArray, pairMap, type Reply } from '../reply.ts'
import type { Args } from '../types.ts'
import { Blocked, type Command, type Family, failSyntax, integer, Options } from './arguments.ts'
import { entryReply, openStream, parseId } from './streams.ts'

/** An idle poll records that it was seen only this often, since that costs a log entry. */
const seenIntervalMs = 1000

/** Creates a consumer if need be, and records its visit. */
export function touchConsumer(
  nowMs: number,
  stream: Stream,
  group: Group,
  name: Bytes,
  isActive: boolean,
): void {
  const old = stream.consumer(group, name)
  if (old && !isActive && nowMs - old.seenAt < seenIntervalMs) return
  const activeAt = isActive ? nowMs : (old?.activeAt ?? 0)
  stream.saveConsumer(group, { name, seenAt: nowMs, activeAt })
  if (!old) stream.notify('xgroup-createconsumer')
}

function parseRead(words: Args, hasGroup: boolean) {
  const options = new Options(words, 1)
  let timeoutMs: number | undefined
  let reader: { group: Bytes; consumer: Bytes } | undefined
  let count = Infinity
  let needsAck = true
  for (let name = options.name(); name !== 'streams'; name = options.name()) {
    if (name === 'block') {
      timeoutMs = integer(options.value(), 'timeout is not an integer or out of range')
      if (timeoutMs < 0) fail('timeout is negative')
    } else if (name === 'count') count = Math.max(integer(options.value()), 0) || Infinity
    else if (name === 'group') reader = { group: options.value(), consumer: options.value() }
    else needsAck = name !== 'noack' && failSyntax()
    if (!hasGroup && (reader || !needsAck)) {
      const option = name.toUpperCase()
      fail(`The ${option} option is only supported by XREADGROUP. You called XREAD instead.`)
    }
  }
  if (options.left === 0) failSyntax()
  if (options.left % 2 === 1) {
    const [name, symbol] = hasGroup ? ['xreadgroup', '>'] : ['xread', '$']
    const rule = `for each stream key an ID or '${symbol}' must be specified.`
    fail(`Unbalanced '${name}' list of streams: ${rule}`)
  }
  if (hasGroup && !reader) fail('Missing GROUP option for XREADGROUP')
  const ids = words.slice(options.at + options.left / 2)
  return { timeoutMs, reader, count, needsAck, ids, keys: words.slice(options.at, -ids.length) }
}

const xread: Command = (db, words) => {
  const { timeoutMs, count, keys, ids } = parseRead(words, false)
  const found: Reply[] = []
  const fixedIds = keys.map((key, at) => {
    const stream = openStream(db, key)
    if (ids[at] === '>') {
      fail(
        'The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.',
      )
    }
    const id = ids[at] === '$' ? stream.lastId : parseId(ids[at] ?? '')
    const entries = take(stream.entries(id + 1n), count)
    if (entries.length > 0) found.push(key, entries.map(entryReply))
    return formatId(id)
  })
  if (found.length > 0) return pairMap(found)
  if (timeoutMs === undefined) return nullArray
  return new Blocked(keys, timeoutMs, [...words.slice(0, -ids.length), ...fixedIds])
}

interface Delivery {
  readonly db: Keyspace
  readonly consumer: Bytes
  readonly count: number
  readonly needsAck: boolean
}

function deliverNew(stream: Stream, group: Group, { db, consumer, count, needsAck }: Delivery) {
  const entries = take(stream.entries(group.lastId + 1n), count)
  const firstId = entries.length > 0 ? stream.firstId : 0n
  for (const { id } of entries) {
    const isCounted = group.entriesRead >= 0 && group.lastId >= firstId
    if (isCounted && !stream.hasGapFrom(group.lastId)) group.entriesRead++
    else group.entriesRead = stream.entriesUpTo(id)
    group.lastId = id
    if (needsAck) stream.savePending(group, { id, consumer, deliveredAt: db.nowMs, deliveries: 1 })
  }
  if (entries.length > 0) stream.saveGroup(group)
  return entries.map(entryReply)
}

function deliverAgain(stream: Stream, group: Group, after: StreamId, delivery: Delivery): Reply[] {
  const { db, consumer, count } = delivery
  const own = stream.allPending(group, after + 1n).filter(each => each.consumer === consumer)
  return take(own, count).map(({ id, deliveries }) => {
    const fields = stream.get(id)
    const pending = { id, consumer, deliveredAt: db.nowMs, deliveries: deliveries + 1 }
    if (fields) stream.savePending(group, pending)
    return [formatId(id), fields ?? nullArray]
  })
}

const meaninglessId =
  'The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this ' +
  'consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would just ' +
  'return an empty result set.'

const xreadgroup: Command = (db, words) => {
  const { timeoutMs, reader, count, needsAck, keys, ids } = parseRead(words, true)
  const { group: name, consumer } = reader ?? failSyntax()
  const starts = keys.map((key, at) => {
    if (openStream(db, key).group(name) === undefined) {
      const missing = `No such key '${key}' or consumer group '${name}'`
      fail(`${missing} in XREADGROUP with GROUP option`, 'NOGROUP')
    }
    if (ids[at] === '$') fail(meaninglessId)
    return ids[at] === '>' ? undefined : parseId(ids[at] ?? '')
  })
  const delivery = { db, consumer, count, needsAck }
  const found = keys.flatMap((key, at): Reply[] => {
    const stream = openStream(db, key)
    const group = stream.group(name) as Group
    const start = starts[at]
    const isNew = start === undefined
    const entries = isNew
      ? deliverNew(stream, group, delivery)
      : deliverAgain(stream, group, start, delivery)
    touchConsumer(db.nowMs, stream, group, consumer, isNew && entries.length > 0)
    return isNew && entries.length === 0 ? [] : [key, entries]
  })
  if (found.length > 0) return pairMap(found)
  return timeoutMs === undefined ? nullArray : new Blocked(keys, timeoutMs, words)
}

export const streamReadCommands: Family = { xread, xreadgroup }
