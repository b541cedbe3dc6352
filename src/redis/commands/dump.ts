/** `DUMP` and `RESTORE`, in Redis's format, so that keys can move in both directions. */

import type { Bytes } from '../../store/redis/codec.ts'
import { Dictionary } from '../data/dictionary.ts'
import { readSortableDouble, sortableDouble } from '../data/encoding.ts'
import { fail } from '../data/failure.ts'
import type { Head, Keyspace } from '../data/keyspace.ts'
import { List } from '../data/list.ts'
import { SortedSet } from '../data/sorted-set.ts'
import { Stream } from '../data/stream.ts'
import { decodePayload, encodePayload } from '../dump/payload.ts'
import type { StreamValue, Value } from '../dump/value.ts'
import { ok } from '../reply.ts'
import { type Command, type Family, failSyntax, integer, Options, toFloat } from './arguments.ts'

function loadStream(stream: Stream): StreamValue {
  const { lastId, largestDeletedId, entriesAdded } = stream
  const entries = [...stream.entries()]
  const groups = stream.groups().map(group => ({
    ...group,
    consumers: stream.consumers(group),
    pending: [...stream.allPending(group)],
  }))
  return { type: 'stream', entries, lastId, largestDeletedId, entriesAdded, groups }
}

function load(db: Keyspace, head: Head): Value {
  const { type } = head
  if (type === 'stream') return loadStream(new Stream(db, head))
  if (type === 'string') return { type, items: [db.readString(head)] }
  if (type === 'list') return { type, items: [...new List(db, head).items(false)] }
  const dictionary = type === 'zset' ? new SortedSet(db, head) : new Dictionary(db, head)
  if (type === 'set') return { type, items: dictionary.names() }
  const textOf = (value: Bytes) => (type === 'zset' ? String(readSortableDouble(value)) : value)
  const items = dictionary.entries().flatMap(([name, value]) => [name, textOf(value)])
  return { type, items: [...items] }
}

function* stringsOf(value: Value): Generator<Bytes> {
  if (value.type !== 'stream') return yield* value.items
  for (const { fields } of value.entries) yield* fields
  for (const group of value.groups) yield* [group, ...group.consumers].map(({ name }) => name)
}

function fillStream(db: Keyspace, head: Head, value: StreamValue): void {
  const stream = new Stream(db, head)
  for (const { id, fields } of value.entries) stream.add(id, fields)
  stream.lastId = value.lastId
  stream.largestDeletedId = value.largestDeletedId
  stream.entriesAdded = value.entriesAdded
  stream.save()
  for (const { consumers, pending, ...position } of value.groups) {
    const group = { ...position, number: db.app.newId(), pendingCount: 0 }
    for (const consumer of consumers) stream.saveConsumer(group, consumer)
    for (const entry of pending) stream.savePending(group, entry)
    stream.saveGroup(group)
  }
}

function fill(db: Keyspace, head: Head, items: readonly Bytes[]): void {
  if (head.type === 'string') return db.writeString(head.key, items[0] ?? '')
  if (head.type === 'list') {
    const list = new List(db, head)
    list.push(items, true)
    return list.save()
  }
  const isSorted = head.type === 'zset'
  const target = isSorted ? new SortedSet(db, head) : new Dictionary(db, head)
  const hasValues = head.type !== 'set'
  for (let at = 0; at < items.length; at += hasValues ? 2 : 1) {
    const value = hasValues ? (items[at + 1] as Bytes) : ''
    target.set(items[at] as Bytes, isSorted ? sortableDouble(toFloat(value)) : value)
  }
  target.save()
}

const restore: Command = (db, words) => {
  const [, key, timeText, payload] = words
  const flags = new Set<string>()
  for (const options = new Options(words, 4); options.left > 0;) {
    const name = options.name()
    if (name === 'idletime' || name === 'freq') integer(options.value())
    else flags.add(name === 'replace' || name === 'absttl' ? name : failSyntax())
  }
  if (!flags.has('replace') && db.find(key)) fail('Target key name already exists.', 'BUSYKEY')
  const time = integer(timeText)
  if (time < 0) fail('Invalid TTL value, must be >= 0')
  const value = decodePayload(payload, db.store)
  for (const text of stringsOf(value)) db.checkValueSize(text.length)
  const deadline = time === 0 || flags.has('absttl') ? time : db.nowMs + time
  if (deadline !== 0 && deadline <= db.nowMs) {
    const old = db.find(key)
    if (old !== undefined) db.delete(old)
    return ok
  }
  const head = db.replace(key, value.type)
  head.deadline = Math.min(deadline, Number.MAX_SAFE_INTEGER)
  if (value.type === 'stream') fillStream(db, head, value)
  else fill(db, head, value.items)
  db.notify('restore', key)
  return ok
}

export function dumpOf(db: Keyspace, head: Head): Bytes {
  const payload = encodePayload(load(db, head))
  db.store.charge(payload.length / 128)
  return payload
}

export const dumpCommands: Family = {
  restore,
  dump(db, [, key]) {
    const head = db.find(key)
    return head === undefined ? null : dumpOf(db, head)
  },
}
