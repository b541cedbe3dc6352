/** Consumer groups, their pending entries, and `XINFO`. */

import type { Bytes } from '../../store/redis/codec.ts'
import { fail } from '../data/failure.ts'
import type { Keyspace } from '../data/keyspace.ts'
import { take } from '../data/store.ts'
import { formatId, type Group, type Pending, type Stream, type StreamId } from '../data/stream.ts'
import { map, nullArray, ok, type Reply } from '../reply.ts'
import type { Args } from '../types.ts'
import {
  atLeast,
  type Command,
  type Family,
  failSyntax,
  integer,
  Options,
  type Words,
  withSubcommands,
} from './arguments.ts'
import { touchConsumer } from './stream-reads.ts'
import { entryReply, openStream, parseBound, parseId, parseOpenId, toId } from './streams.ts'

const keyRequired =
  'The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use ' +
  'the MKSTREAM option to create an empty stream automatically.'

/** Counts and times are stored as safe integers. */
const storable = (value: number) => Math.min(value, Number.MAX_SAFE_INTEGER - 1)

function existingStream(db: Keyspace, key: Bytes, message: string): Stream {
  const stream = openStream(db, key)
  return stream.exists ? stream : fail(message)
}

/** The group of a subcommand of `XGROUP` or `XINFO`. */
function managedGroup(db: Keyspace, [, , key, name]: Words, message = keyRequired) {
  const stream = existingStream(db, key, message)
  const group = stream.group(name)
  if (!group) fail(`No such consumer group '${name}' for key name '${key}'`, 'NOGROUP')
  return { stream, group }
}

function usedGroup(db: Keyspace, [, key, name]: Words) {
  const stream = openStream(db, key)
  const group = stream.group(name)
  if (!group) fail(`No such key '${key}' or consumer group '${name}'`, 'NOGROUP')
  return { stream, group }
}

function failSubcommand([name, word]: Words): never {
  const help = `Try ${name.toUpperCase()} HELP.`
  return fail(`unknown subcommand or wrong number of arguments for '${word}'. ${help}`)
}

function parseGroupOptions(words: Words, isCreate: boolean) {
  let mayCreate = false
  let entriesRead = -1
  for (const options = new Options(words, 5); options.left > 0;) {
    const name = options.name()
    if (name === 'entriesread' && options.left > 0) entriesRead = storable(integer(options.value()))
    else mayCreate = (isCreate && name === 'mkstream') || failSubcommand(words)
    if (entriesRead < -1) fail('value for ENTRIESREAD must be positive or -1')
  }
  return { mayCreate, entriesRead }
}

const createGroup: Command = (db, words) => {
  const [, , key, name, id] = words
  const { mayCreate, entriesRead } = parseGroupOptions(words, true)
  const stream = mayCreate ? openStream(db, key) : existingStream(db, key, keyRequired)
  const lastId = id === '$' ? stream.lastId : parseId(id)
  if (stream.group(name)) fail('Consumer Group name already exists', 'BUSYGROUP')
  if (!stream.exists) stream.save()
  stream.saveGroup({ name, number: db.app.newId(), lastId, entriesRead, pendingCount: 0 })
  stream.notify('xgroup-create')
  return ok
}

const setGroupId: Command = (db, words) => {
  const { entriesRead } = parseGroupOptions(words, false)
  const { stream, group } = managedGroup(db, words)
  const lastId = words[4] === '$' ? stream.lastId : parseOpenId(words[4])
  stream.saveGroup({ ...group, lastId, entriesRead })
  stream.notify('xgroup-setid')
  return ok
}

const destroyGroup: Command = (db, [, , key, name]) => {
  const stream = existingStream(db, key, keyRequired)
  const group = stream.group(name)
  if (!group) return 0
  stream.deleteGroup(group)
  stream.notify('xgroup-destroy')
  // The group's blocked readers must get their error.
  db.reportChange(key)
  return 1
}

const createConsumer: Command = (db, words) => {
  const { stream, group } = managedGroup(db, words)
  if (stream.consumer(group, words[4])) return 0
  touchConsumer(db.nowMs, stream, group, words[4], false)
  return 1
}

const deleteConsumer: Command = (db, words) => {
  const { stream, group } = managedGroup(db, words)
  if (!stream.consumer(group, words[4])) return 0
  const own = [...stream.allPending(group).filter(({ consumer }) => consumer === words[4])]
  for (const { id } of own) stream.deletePending(group, id)
  stream.deleteConsumer(group, words[4])
  stream.saveGroup(group)
  stream.notify('xgroup-delconsumer')
  return own.length
}

const xack: Command = (db, words) => {
  const stream = openStream(db, words[1])
  const group = stream.group(words[2])
  if (!group) return 0
  const ids = words.slice(3).map(text => parseId(text))
  const count = ids.filter(id => stream.deletePending(group, id)).length
  if (count > 0) stream.saveGroup(group)
  return count
}

function pendingByConsumer(stream: Stream, group: Group): Map<Bytes, Pending[]> {
  return Map.groupBy(stream.allPending(group), ({ consumer }) => consumer)
}

function pendingSummary(stream: Stream, group: Group): Reply {
  const all = [...stream.allPending(group)]
  const [first, last] = [all[0], all.at(-1)]
  if (!first || !last) return [0, null, null, nullArray]
  const owners = [...Map.groupBy(all, ({ consumer }) => consumer)]
  owners.sort(([a], [b]) => (a < b ? -1 : 1))
  const counts = owners.map(([name, own]) => [name, String(own.length)])
  return [all.length, formatId(first.id), formatId(last.id), counts]
}

const xpending: Command = (db, words) => {
  if (words.length === 3) {
    const { stream, group } = usedGroup(db, words)
    return pendingSummary(stream, group)
  }
  if (words.length < 6 || words.length > 9) failSyntax()
  const hasIdle = words[3].toLowerCase() === 'idle'
  const leastIdleMs = hasIdle ? integer(words[4]) : 0
  const [start = '', end = '', countText = failSyntax(), owner] = words.slice(hasIdle ? 5 : 3)
  const count = integer(countText)
  const bounds = [parseBound(start, false), parseBound(end, true)] as const
  const { stream, group } = usedGroup(db, words)
  const found = stream
    .allPending(group, ...bounds)
    .filter(each => owner === undefined || each.consumer === owner)
    .filter(each => db.nowMs - each.deliveredAt >= leastIdleMs)
  return take(found, count).map(({ id, consumer, deliveredAt, deliveries }) => [
    formatId(id),
    consumer,
    db.nowMs - deliveredAt,
    deliveries,
  ])
}

function parseClaim(words: Args, start: number, nowMs: number) {
  const claim = { isForced: false, isIdOnly: false, deliveredAt: nowMs, deliveries: -1, lastId: 0n }
  for (const options = new Options(words, start); options.left > 0;) {
    const word = options.value()
    const name = word.toLowerCase()
    const takes = (option: string) => name === option && options.left > 0
    const number = () =>
      integer(options.value(), `Invalid ${name.toUpperCase()} option argument for XCLAIM`)
    if (name === 'force') claim.isForced = true
    else if (name === 'justid') claim.isIdOnly = true
    else if (takes('idle')) claim.deliveredAt = nowMs - number()
    else if (takes('time')) claim.deliveredAt = number()
    else if (takes('retrycount')) claim.deliveries = storable(number())
    else if (takes('lastid')) claim.lastId = parseId(options.value())
    else fail(`Unrecognized XCLAIM option '${word}'`)
  }
  if (claim.deliveredAt < 0 || claim.deliveredAt > nowMs) claim.deliveredAt = nowMs
  return claim
}

const xclaim: Command = (db, words) => {
  const { stream, group } = usedGroup(db, words)
  const consumer = words[3]
  const leastIdleMs = integer(words[4], 'Invalid min-idle-time argument for XCLAIM')
  const ids: StreamId[] = []
  for (let id = toId(words[5]); id !== undefined; id = toId(words[5 + ids.length] ?? ''))
    ids.push(id)
  const claim = parseClaim(words, 5 + ids.length, db.nowMs)
  if (claim.lastId > group.lastId) group.lastId = claim.lastId
  const claimed = ids.flatMap((id): Reply[] => {
    const fields = stream.get(id)
    if (!fields) {
      stream.deletePending(group, id)
      return []
    }
    const old = stream.pending(group, id)
    if (old ? db.nowMs - old.deliveredAt < leastIdleMs : !claim.isForced) return []
    const counted = (old?.deliveries ?? 1) + Number(!claim.isIdOnly)
    const deliveries = claim.deliveries < 0 ? counted : claim.deliveries
    stream.savePending(group, { id, consumer, deliveredAt: claim.deliveredAt, deliveries })
    return [claim.isIdOnly ? formatId(id) : entryReply({ id, fields })]
  })
  touchConsumer(db.nowMs, stream, group, consumer, claimed.length > 0)
  stream.saveGroup(group)
  return claimed
}

const xautoclaim: Command = (db, words) => {
  const consumer = words[3]
  const leastIdleMs = integer(words[4], 'Invalid min-idle-time argument for XAUTOCLAIM')
  const start = parseBound(words[5], false)
  let count = 100
  let isIdOnly = false
  for (const options = new Options(words, 6); options.left > 0;) {
    const name = options.name()
    if (name === 'count') count = atLeast(1, options.value(), 'COUNT must be > 0')
    else isIdOnly = name === 'justid' || failSyntax()
    if (count >= 2 ** 59) fail('COUNT must be > 0')
  }
  const { stream, group } = usedGroup(db, words)
  const attempts = 10 * count
  const candidates = take(stream.allPending(group, start), attempts + 1)
  const claimed: Reply[] = []
  const deleted: Reply[] = []
  let tried = 0
  for (const { id, deliveredAt, deliveries } of candidates) {
    if (tried === attempts || claimed.length + deleted.length === count) break
    tried++
    const fields = stream.get(id)
    if (!fields) {
      stream.deletePending(group, id)
      deleted.push(formatId(id))
    } else if (db.nowMs - deliveredAt >= leastIdleMs) {
      const counted = deliveries + Number(!isIdOnly)
      stream.savePending(group, { id, consumer, deliveredAt: db.nowMs, deliveries: counted })
      claimed.push(isIdOnly ? formatId(id) : entryReply({ id, fields }))
    }
  }
  touchConsumer(db.nowMs, stream, group, consumer, claimed.length > 0)
  if (deleted.length > 0) stream.saveGroup(group)
  return [formatId(candidates[tried]?.id ?? 0n), claimed, deleted]
}

const record = (fields: Record<string, Reply>) => map(Object.entries(fields).flat(1) as Reply[])

/** The number of entries that a group has yet to read, if that is known. */
function lagOf(stream: Stream, { lastId, entriesRead }: Group): number | null {
  const { size, firstId } = stream
  if (size === 0 || (lastId < firstId && stream.largestDeletedId < firstId)) return size
  const isCounted = entriesRead >= 0 && !stream.hasGapFrom(lastId)
  const read = isCounted ? entriesRead : stream.entriesUpTo(lastId)
  return read < 0 ? null : stream.entriesAdded - read
}

function progressOf(stream: Stream, group: Group) {
  return {
    'last-delivered-id': formatId(group.lastId),
    'entries-read': group.entriesRead < 0 ? null : group.entriesRead,
    lag: lagOf(stream, group),
  }
}

function describeGroupFully(stream: Stream, group: Group, count: number): Reply {
  const owned = pendingByConsumer(stream, group)
  const consumers = stream.consumers(group).map(({ name, seenAt, activeAt }) => {
    const own = owned.get(name) ?? []
    return record({
      name,
      'seen-time': seenAt,
      'active-time': activeAt || -1,
      'pel-count': own.length,
      pending: take(own, count).map(each => [formatId(each.id), each.deliveredAt, each.deliveries]),
    })
  })
  const pending = take(stream.allPending(group), count).map(each => [
    formatId(each.id),
    each.consumer,
    each.deliveredAt,
    each.deliveries,
  ])
  const progress = progressOf(stream, group)
  return record({
    name: group.name,
    ...progress,
    'pel-count': group.pendingCount,
    pending,
    consumers,
  })
}

const describeStream: Command = (db, words) => {
  const stream = existingStream(db, words[2], 'no such key')
  const form = words.slice(3, 5).join(' ').toLowerCase()
  if (form !== (['', 'full', undefined, 'full count'] as const)[words.length - 3])
    failSubcommand(words)
  const nodes = Math.ceil(stream.size / 100)
  const common = {
    length: stream.size,
    'radix-tree-keys': nodes,
    'radix-tree-nodes': nodes + 1,
    'last-generated-id': formatId(stream.lastId),
    'max-deleted-entry-id': formatId(stream.largestDeletedId),
    'entries-added': stream.entriesAdded,
    'recorded-first-entry-id': formatId(stream.firstId),
  }
  if (form === '') {
    const [first = null, last = null] = [false, true].flatMap(isReverse =>
      take(stream.entries(undefined, undefined, isReverse), 1).map(entryReply),
    )
    const groups = stream.groups().length
    return record({ ...common, groups, 'first-entry': first, 'last-entry': last })
  }
  const given = words.length === 6 ? integer(words[5]) : -1
  const count = given < 0 ? 10 : given || Infinity
  const entries = take(stream.entries(), count).map(entryReply)
  const groups = stream.groups().map(group => describeGroupFully(stream, group, count))
  return record({ ...common, entries, groups })
}

const describeGroups: Command = (db, [, , key]) => {
  const stream = existingStream(db, key, 'no such key')
  return stream.groups().map(group => {
    const counts = { consumers: stream.consumers(group).length, pending: group.pendingCount }
    return record({ name: group.name, ...counts, ...progressOf(stream, group) })
  })
}

const describeConsumers: Command = (db, words) => {
  const { stream, group } = managedGroup(db, words, 'no such key')
  const owned = pendingByConsumer(stream, group)
  return stream.consumers(group).map(({ name, seenAt, activeAt }) => {
    const times = { idle: db.nowMs - seenAt, inactive: activeAt ? db.nowMs - activeAt : -1 }
    return record({ name, pending: owned.get(name)?.length ?? 0, ...times })
  })
}

export const streamGroupCommands: Family = {
  xack,
  xpending,
  xclaim,
  xautoclaim,
  xgroup: withSubcommands({
    create: [-5, createGroup],
    setid: [-5, setGroupId],
    destroy: [4, destroyGroup],
    createconsumer: [5, createConsumer],
    delconsumer: [5, deleteConsumer],
  }),
  xinfo: withSubcommands({
    stream: [-3, describeStream],
    groups: [3, describeGroups],
    consumers: [4, describeConsumers],
  }),
}
