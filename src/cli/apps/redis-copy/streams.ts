/** Reads a stream with its groups, whole or in parts. */
import { parseId } from '../../../redis/commands/streams.ts'
import {
  type Consumer,
  formatId,
  largestId,
  type Pending,
  type StreamEntry,
  type StreamId,
} from '../../../redis/data/stream.ts'
import type { GroupValue, StreamValue } from '../../../redis/dump/value.ts'
import { inPairs } from '../../../redis/reply.ts'
import type { Args } from '../../../redis/types.ts'
import type { Bytes } from '../../../store/redis/codec.ts'
import { listOf, numberOf, type Reply, textOf } from './resp.ts'
import type { Source } from './source.ts'

type Fields = Partial<Record<string, Reply>>

/** The pending entries of all groups that are in memory at once. */
const pendingPageItems = 5000

const fieldsOf = (reply: Reply): Fields => Object.fromEntries(inPairs(listOf(reply)))
const idOf = (reply: Reply | undefined): StreamId => parseId(textOf(reply))

function parseEntry(reply: Reply): StreamEntry {
  const [id, fields] = listOf(reply)
  return { id: idOf(id), fields: listOf(fields).map(textOf) }
}

function parsePending(reply: Reply): Pending {
  const [id, consumer, time, deliveries] = listOf(reply)
  return {
    id: idOf(id),
    consumer: textOf(consumer),
    deliveredAt: numberOf(time),
    deliveries: numberOf(deliveries),
  }
}

function parseConsumer(fields: Fields): Consumer {
  const seenAt = numberOf(fields['seen-time'])
  return { name: textOf(fields.name), seenAt, activeAt: seenAt }
}

/** Here and for a group, the defaults stand for what Redis 6 does not record. */
function parseCounters(fields: Fields): Omit<StreamValue, 'type' | 'entries' | 'groups'> {
  return {
    lastId: idOf(fields['last-generated-id']),
    largestDeletedId: idOf(fields['max-deleted-entry-id'] ?? '0'),
    entriesAdded: numberOf(fields['entries-added'] ?? fields.length),
  }
}

function parseGroup(fields: Fields): Omit<GroupValue, 'consumers' | 'pending'> {
  return {
    name: textOf(fields.name),
    lastId: idOf(fields['last-delivered-id']),
    entriesRead: numberOf(fields['entries-read'] ?? '-1'),
  }
}

/** Takes the reply to `XINFO STREAM FULL`. */
export function parseFullStream(reply: Reply): StreamValue {
  const fields = fieldsOf(reply)
  const groups = listOf(fields.groups)
    .map(fieldsOf)
    .map(group => ({
      ...parseGroup(group),
      pending: listOf(group.pending).map(parsePending),
      consumers: listOf(group.consumers).map(fieldsOf).map(parseConsumer),
    }))
  const entries = listOf(fields.entries).map(parseEntry)
  return { type: 'stream', ...parseCounters(fields), entries, groups }
}

/** Steps through items in the order of their ids, a page at a time. */
class Cursor<Item extends { readonly id: StreamId }> {
  readonly #readPage: (start: Bytes) => Promise<Item[]>
  /** The next item is the last. */
  #page: Item[] = []
  #start: StreamId = 0n

  constructor(readPage: (start: Bytes) => Promise<Item[]>) {
    this.#readPage = readPage
  }

  /** Above `largestId` at the end. */
  async nextId(): Promise<StreamId> {
    if (this.#page.length === 0 && this.#start <= largestId) {
      this.#page = (await this.#readPage(formatId(this.#start))).reverse()
      this.#start = (this.#page[0]?.id ?? largestId) + 1n
    }
    return this.#page.at(-1)?.id ?? this.#start
  }

  take(id: StreamId): Item | undefined {
    return this.#page.at(-1)?.id === id ? this.#page.pop() : undefined
  }
}

function entryCursor(source: Source, key: Bytes, lastId: StreamId): Cursor<StreamEntry> {
  const read = source.pager()
  return new Cursor(async start => {
    const page = await read(count => [
      'XRANGE',
      key,
      start,
      formatId(lastId),
      'COUNT',
      String(count),
    ])
    return page.map(parseEntry)
  })
}

function pendingCursor(
  source: Source,
  key: Bytes,
  group: Bytes,
  lastId: StreamId,
  itemsMax: number,
): Cursor<Pending> {
  const read = source.pager(itemsMax)
  return new Cursor(async start => {
    const page = await read(count => [
      'XPENDING',
      key,
      group,
      start,
      formatId(lastId),
      String(count),
    ])
    // This command gives the time since the delivery.
    const nowMs = source.nowMs()
    return page.map(parsePending).map(one => ({ ...one, deliveredAt: nowMs - one.deliveredAt }))
  })
}

/** The time is the last word. */
function claimCommand(copy: Bytes, group: Bytes, pending: Pending): Args {
  const { id, consumer, deliveries, deliveredAt } = pending
  const options = ['FORCE', 'JUSTID', 'RETRYCOUNT', String(deliveries), 'TIME', String(deliveredAt)]
  return ['XCLAIM', copy, group, consumer, '0', formatId(id), ...options]
}

/**
 * An entry can be pending although it was deleted, but only one that exists can be claimed. So such
 * an entry is added, claimed and removed again.
 */
async function* entryCommands(
  copy: Bytes,
  entries: Cursor<StreamEntry>,
  pendingByGroup: ReadonlyMap<Bytes, Cursor<Pending>>,
): AsyncGenerator<Args> {
  for (let isEmpty = true; ;) {
    let id = await entries.nextId()
    for (const cursor of pendingByGroup.values()) {
      const pendingId = await cursor.nextId()
      if (pendingId < id) id = pendingId
    }
    if (id > largestId) return
    const entry = entries.take(id)
    yield ['XADD', copy, formatId(id), ...(entry?.fields ?? ['', ''])]
    for (const [group, cursor] of pendingByGroup) {
      const pending = cursor.take(id)
      if (pending !== undefined) yield claimCommand(copy, group, pending)
    }
    if (entry !== undefined) isEmpty = false
    // Unlike `XDEL`, trimming leaves the largest deleted id alone.
    else yield isEmpty ? ['XTRIM', copy, 'MAXLEN', '0'] : ['XDEL', copy, formatId(id)]
  }
}

/** Yields the commands that build the stream under the name `copy`. */
export async function* streamCommands(
  source: Source,
  key: Bytes,
  copy: Bytes,
): AsyncGenerator<Args> {
  const groups = listOf(await source.call('XINFO', 'GROUPS', key))
    .map(fieldsOf)
    .map(parseGroup)
  const counters = parseCounters(fieldsOf(await source.call('XINFO', 'STREAM', key)))
  // This creates a stream that has never had an entry.
  yield ['XGROUP', 'CREATE', copy, 'new', '0', 'MKSTREAM']
  yield ['XGROUP', 'DESTROY', copy, 'new']
  const pending = new Map<Bytes, Cursor<Pending>>()
  const pageItems = Math.ceil(pendingPageItems / groups.length)
  for (const { name, lastId } of groups) {
    yield ['XGROUP', 'CREATE', copy, name, '0']
    for (const consumer of listOf(await source.call('XINFO', 'CONSUMERS', key, name))) {
      yield ['XGROUP', 'CREATECONSUMER', copy, name, textOf(fieldsOf(consumer).name)]
    }
    // biome-ignore lint/complexity/useMathMinMax: Math.max takes no bigint.
    const end = lastId > counters.lastId ? lastId : counters.lastId
    pending.set(name, pendingCursor(source, key, name, end, pageItems))
  }
  yield* entryCommands(copy, entryCursor(source, key, counters.lastId), pending)
  const added = ['ENTRIESADDED', String(counters.entriesAdded)]
  const deleted = ['MAXDELETEDID', formatId(counters.largestDeletedId)]
  yield ['XSETID', copy, formatId(counters.lastId), ...added, ...deleted]
  // Newer servers limit the entries read to those added so far, so this comes last.
  for (const { name, lastId, entriesRead } of groups) {
    yield ['XGROUP', 'SETID', copy, name, formatId(lastId), 'ENTRIESREAD', String(entriesRead)]
  }
}
