import type { Bytes } from '../../store/redis/codec.ts'
import { fail } from '../data/failure.ts'
import type { Keyspace } from '../data/keyspace.ts'
import { take } from '../data/store.ts'
import {
  formatId,
  largestId,
  largestPart,
  Stream,
  type StreamEntry,
  type StreamId,
} from '../data/stream.ts'
import { nullArray, ok, type Reply } from '../reply.ts'
import type { Args } from '../types.ts'
import { type Command, type Family, failArity, failSyntax, integer, Options } from './arguments.ts'

export function openStream(db: Keyspace, key: Bytes): Stream {
  return new Stream(db, db.open(key, 'stream'))
}

export function toId(text: Bytes, missingSequence = 0n): StreamId | undefined {
  const match = text.length > 127 ? null : /^\+?(\d+)(?:-\+?(\d+))?$/.exec(text)
  if (match === null) return undefined
  const [time, sequence] = [BigInt(match[1] ?? 0), BigInt(match[2] ?? missingSequence)]
  return time > largestPart || sequence > largestPart ? undefined : (time << 64n) | sequence
}

export function parseId(text: Bytes, missingSequence = 0n): StreamId {
  const id = toId(text, missingSequence)
  return id ?? fail('Invalid stream ID specified as stream command argument')
}

/** Also takes `-` and `+`. */
export function parseOpenId(text: Bytes, missingSequence = 0n): StreamId {
  if (text === '-') return 0n
  return text === '+' ? largestId : parseId(text, missingSequence)
}

/** The included end of an interval. `(` excludes the id that follows it. */
export function parseBound(text: Bytes, isEnd: boolean): StreamId {
  const missingSequence = isEnd ? largestPart : 0n
  if (text[0] !== '(') return parseOpenId(text, missingSequence)
  const id = parseId(text.slice(1), missingSequence) + (isEnd ? -1n : 1n)
  if (id < 0n || id > largestId) fail(`invalid ${isEnd ? 'end' : 'start'} ID for the interval`)
  return id
}

export function entryReply({ id, fields }: StreamEntry): Reply {
  return [formatId(id), fields]
}

interface Trim {
  maxLength?: number
  minId?: StreamId
  isApproximate: boolean
  limit?: number
}

/** Approximate trimming waits for this many entries, as Redis does for a whole node. */
const trimUnit = 100

/** Parses the options of `XADD` up to its id, or those of `XTRIM`. */
function parseTrim(words: Args, isAdd: boolean) {
  const trim: Trim = { isApproximate: false }
  const hasThreshold = () => trim.maxLength !== undefined || trim.minId !== undefined
  const options = new Options(words, 2)
  let mayCreate = true
  let id: Bytes | undefined
  while (options.left > 0 && id === undefined) {
    const name = options.name()
    if ((name === 'maxlen' || name === 'minid') && options.left > 0) {
      if (hasThreshold()) {
        fail('syntax error, MAXLEN and MINID options at the same time are not compatible')
      }
      const sign = words[options.at]
      if (options.left > 1 && (sign === '~' || sign === '=')) {
        trim.isApproximate = options.value() === '~'
      }
      if (name === 'minid') trim.minId = parseId(options.value())
      else trim.maxLength = integer(options.value())
      if ((trim.maxLength ?? 0) < 0) fail('The MAXLEN argument must be >= 0.')
    } else if (name === 'limit' && options.left > 0) {
      trim.limit = integer(options.value())
      if (trim.limit < 0) fail('The LIMIT argument must be >= 0.')
    } else if (!isAdd) failSyntax()
    else if (name === 'nomkstream') mayCreate = false
    else id = name
  }
  const givenId = id === undefined || id === '*' ? undefined : parseId(id.replace(/-\*$/, '-0'))
  if (trim.limit && !hasThreshold()) {
    fail('syntax error, LIMIT cannot be used without specifying a trimming strategy')
  }
  if (!isAdd && !hasThreshold()) fail('syntax error, XTRIM must be called with a trimming strategy')
  if (trim.limit !== undefined && !trim.isApproximate) {
    fail('syntax error, LIMIT cannot be used without the special ~ option')
  }
  const isSequenceGiven = givenId !== undefined && !id?.endsWith('*')
  return { trim, mayCreate, givenId, isSequenceGiven, fields: words.slice(options.at) }
}

function applyTrim(stream: Stream, { maxLength, minId, isApproximate, limit }: Trim): number {
  if (maxLength === undefined && minId === undefined) return 0
  const most = isApproximate ? (limit ?? 100 * trimUnit) || Infinity : Infinity
  const count = Math.min(stream.size - (maxLength ?? 0), most)
  return stream.trim(count, minId, isApproximate ? trimUnit : 1)
}

const xadd: Command = (db, words) => {
  const { trim, mayCreate, givenId, isSequenceGiven, fields } = parseTrim(words, true)
  if (fields.length === 0 || fields.length % 2 === 1) failArity('xadd')
  if (isSequenceGiven && givenId === 0n) fail('The ID specified in XADD must be greater than 0-0')
  const stream = openStream(db, words[1])
  if (!stream.exists && !mayCreate) return null
  const next = stream.lastId + 1n
  if (next > largestId) {
    fail('The stream has exhausted the last possible ID, unable to add more items')
  }
  let id = givenId ?? BigInt(db.nowMs) << 64n
  if (id < next) {
    if (givenId !== undefined && (isSequenceGiven || next >> 64n !== id >> 64n)) {
      fail('The ID specified in XADD is equal or smaller than the target stream top item')
    }
    id = next
  }
  stream.add(id, fields)
  const trimmed = applyTrim(stream, trim)
  stream.save('xadd')
  if (trimmed > 0) stream.notify('xtrim')
  return formatId(id)
}

function ranging(isReverse: boolean): Command {
  return (db, words) => {
    const first = parseBound(words[isReverse ? 3 : 2], false)
    const last = parseBound(words[isReverse ? 2 : 3], true)
    let count = Infinity
    for (const options = new Options(words, 4); options.left > 0;) {
      count = options.name() === 'count' ? integer(options.value()) : failSyntax()
    }
    const stream = openStream(db, words[1])
    if (stream.exists && count <= 0) return nullArray
    return take(stream.entries(first, last, isReverse), count).map(entryReply)
  }
}

const xsetid: Command = (db, words) => {
  const id = parseId(words[2])
  let added: number | undefined
  let deleted = 0n
  for (const options = new Options(words, 3); options.left > 0;) {
    const [name, value] = [options.name(), options.value()]
    if (name === 'entriesadded') added = integer(value)
    else deleted = name === 'maxdeletedid' ? parseId(value) : failSyntax()
    if ((added ?? 0) < 0) fail('entries_added must be positive')
    if (id < deleted) {
      fail('The ID specified in XSETID is smaller than the provided max_deleted_entry_id')
    }
  }
  const stream = openStream(db, words[1])
  if (!stream.exists) fail('no such key')
  if (id < stream.largestDeletedId) {
    fail('The ID specified in XSETID is smaller than current max_deleted_entry_id')
  }
  if (take(stream.entries(id + 1n), 1).length > 0) {
    fail('The ID specified in XSETID is smaller than the target stream top item')
  }
  if (added !== undefined && added < stream.size) {
    fail('The entries_added specified in XSETID is smaller than the target stream length')
  }
  stream.lastId = id
  stream.entriesAdded = added ?? stream.entriesAdded
  stream.largestDeletedId = deleted || stream.largestDeletedId
  stream.save('xsetid')
  return ok
}

export const streamCommands: Family = {
  xadd,
  xsetid,
  xlen: (db, [, key]) => db.open(key, 'stream').count,
  xrange: ranging(false),
  xrevrange: ranging(true),
  xtrim(db, words) {
    const { trim } = parseTrim(words, false)
    const stream = openStream(db, words[1])
    const count = applyTrim(stream, trim)
    if (count > 0) stream.save('xtrim')
    return count
  },
  xdel(db, words) {
    const stream = openStream(db, words[1])
    if (!stream.exists) return 0
    const before = stream.size
    for (const id of words.slice(2).map(text => parseId(text))) {
      if (stream.get(id) === undefined) continue
      stream.delete(id)
      if (id > stream.largestDeletedId) stream.largestDeletedId = id
    }
    if (stream.size < before) stream.save('xdel')
    return before - stream.size
  },
}
