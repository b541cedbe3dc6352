/** Reads many keys in a few round trips, each with one command and so as of one moment. */
import type { KeyType } from '../../../redis/data/keyspace.ts'
import type { Value } from '../../../redis/dump/value.ts'
import type { Args } from '../../../redis/types.ts'
import type { Bytes } from '../../../store/redis/codec.ts'
import { ErrorReply, listOf, type Reply, textOf } from './resp.ts'
import type { Source } from './source.ts'
import { parseFullStream } from './streams.ts'

export interface SmallKey {
  readonly key: Bytes
  readonly value: Value
  readonly deadline: number
}

interface Candidate {
  readonly key: Bytes
  readonly type: KeyType
  /** An estimate. */
  bytes: number
}

export const lengthCommands: Readonly<Record<KeyType, string>> = {
  string: 'STRLEN',
  hash: 'HLEN',
  list: 'LLEN',
  set: 'SCARD',
  zset: 'ZCARD',
  stream: 'XLEN',
}

const readCommands: Readonly<Record<KeyType, (key: Bytes) => Args>> = {
  string: key => ['GET', key],
  hash: key => ['HGETALL', key],
  list: key => ['LRANGE', key, '0', '-1'],
  set: key => ['SMEMBERS', key],
  zset: key => ['ZRANGE', key, '0', '-1', 'WITHSCORES'],
  stream: key => ['XINFO', 'STREAM', key, 'FULL', 'COUNT', '0'],
}

const keyBytesMax = 900 * 1024
const membersMax = 12_000
const groupBytesMax = 2 * 2 ** 20
/** For a server that refuses `MEMORY USAGE`. */
const assumedMemberBytes = 256

export function isKeyType(type: Reply | undefined): type is KeyType {
  return typeof type === 'string' && Object.hasOwn(lengthCommands, type)
}

async function findCandidates(source: Source, keys: Args): Promise<Candidate[]> {
  const types = await source.send(keys.map(key => ['TYPE', key]))
  const typed = keys.flatMap((key, at) => (isKeyType(types[at]) ? { key, type: types[at] } : []))
  const lengths = await source.send(typed.map(({ key, type }) => [lengthCommands[type], key]))
  const short = typed.flatMap(({ key, type }, at): Candidate[] => {
    const length = Number(lengths[at])
    if (type === 'string') return [{ key, type, bytes: length }]
    return length <= membersMax ? [{ key, type, bytes: length * assumedMemberBytes }] : []
  })
  const collections = short.filter(({ type }) => type !== 'string')
  const sizes = await source.send(
    collections.map(({ key }) => ['MEMORY', 'USAGE', key, 'SAMPLES', '0']),
  )
  for (const [at, one] of collections.entries()) one.bytes = Number(sizes[at]) || one.bytes
  return short.filter(({ bytes }) => bytes <= keyBytesMax)
}

function parseValue(type: KeyType, reply: Reply = null): Value | undefined {
  if (reply === null || reply instanceof ErrorReply) return undefined
  if (type === 'stream') return parseFullStream(reply)
  if (type === 'string') return { type, items: [textOf(reply)] }
  return reply.length === 0 ? undefined : { type, items: listOf(reply).map(textOf) }
}

async function readGroup(source: Source, group: readonly Candidate[]): Promise<SmallKey[]> {
  const replies = await source.send(
    group.flatMap(({ key, type }) => [readCommands[type](key), source.deadlineCommand(key)]),
  )
  const read = group.flatMap(({ key, type }, at): SmallKey[] => {
    const [value, time] = [parseValue(type, replies[2 * at]), replies[2 * at + 1]]
    const deadline = time instanceof ErrorReply ? undefined : source.deadlineOf(time)
    return value === undefined || deadline === undefined ? [] : [{ key, value, deadline }]
  })
  const expiring = await source.findExpiringFields(
    read.flatMap(({ key, value }) => (value.type === 'hash' ? { key, items: value.items } : [])),
  )
  return read.filter(({ key }) => !expiring.has(key))
}

/** Leaves out the keys that are large, or with which anything is unusual. */
export async function* readSmallKeys(source: Source, keys: Args): AsyncGenerator<SmallKey[]> {
  let group: Candidate[] = []
  let bytes = 0
  for (const candidate of await findCandidates(source, keys)) {
    group.push(candidate)
    bytes += candidate.bytes
    if (bytes < groupBytesMax) continue
    yield await readGroup(source, group)
    group = []
    bytes = 0
  }
  yield await readGroup(source, group)
}
