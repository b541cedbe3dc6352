/** Reads one key of any size in parts, as the commands that build it under another name. */
import type { KeyType } from '../../../redis/data/keyspace.ts'
import { inPairs } from '../../../redis/reply.ts'
import type { Args } from '../../../redis/types.ts'
import type { Bytes } from '../../../store/redis/codec.ts'
import { listOf, textOf } from './resp.ts'
import { KeyFailure, type Source, sizeOf } from './source.ts'
import { streamCommands } from './streams.ts'

export interface LargeKey {
  readonly key: Bytes
  readonly type: KeyType
  /** The number of members, or of a string's bytes. */
  readonly length: number
  /** The name under which it is built. */
  readonly copy: Bytes
}

const commandBytesMax = 128 * 1024

const collections = {
  hash: { scan: 'HSCAN', add: 'HSET' },
  list: { scan: 'FND.LSCAN', add: 'RPUSH' },
  set: { scan: 'SSCAN', add: 'SADD' },
  zset: { scan: 'ZSCAN', add: 'ZADD' },
} as const

const wordsPerMember = (type: KeyType): number => (type === 'hash' || type === 'zset' ? 2 : 1)

async function* scanPages(source: Source, command: string, key: Bytes): AsyncGenerator<Args> {
  const read = source.pager()
  let cursor = '0'
  do {
    const page = await read(count => [command, key, cursor, 'COUNT', String(count)])
    const items = listOf(page[1]).map(textOf)
    if (items.length > 0) yield items
    cursor = textOf(page[0])
  } while (cursor !== '0')
}

async function* listPages(source: Source, { key, length }: LargeKey): AsyncGenerator<Args> {
  const read = source.pager()
  for (let start = 0; start < length;) {
    const page = await read(count => ['LRANGE', key, String(start), String(start + count - 1)])
    if (page.length === 0) return
    yield page.map(textOf)
    start += page.length
  }
}

async function* stringCommands(
  source: Source,
  { key, length, copy }: LargeKey,
): AsyncGenerator<Args> {
  yield ['SET', copy, '']
  for (let start = 0; start < length; start += commandBytesMax) {
    const end = start + commandBytesMax - 1
    yield ['APPEND', copy, textOf(await source.call('GETRANGE', key, String(start), String(end)))]
  }
}

/** Splits between members, which have `width` words each. */
function* splitBySize(words: Args, width: number): Generator<Args> {
  let [start, bytes] = [0, 0]
  for (let end = width; end <= words.length; end += width) {
    bytes += sizeOf(words.slice(end - width, end))
    if (bytes < commandBytesMax && end < words.length) continue
    yield words.slice(start, end)
    start = end
    bytes = 0
  }
}

export async function* buildCommands(source: Source, large: LargeKey): AsyncGenerator<Args> {
  const { key, type, copy } = large
  if (type === 'string') return yield* stringCommands(source, large)
  if (type === 'stream') return yield* streamCommands(source, key, copy)
  const { scan, add } = collections[type]
  const isScanned = type !== 'list' || source.hasListScan
  for await (const items of isScanned ? scanPages(source, scan, key) : listPages(source, large)) {
    if (type === 'hash' && (await source.findExpiringFields([{ key, items }])).size > 0) {
      throw new KeyFailure('its fields have expiry times, which fnd lacks; HPERSIST removes them')
    }
    const words = type === 'zset' ? inPairs(items).flatMap(pair => pair.reverse()) : items
    for (const part of splitBySize(words, wordsPerMember(type))) yield [add, copy, ...part]
  }
}

function hashOf(words: Args, seed: bigint): bigint {
  return words.reduce((hash, word) => Bun.hash.xxHash64(word, hash), seed)
}

/**
 * Adds a command to the digest of a key. The result does not depend on how the key was split into
 * pages, on the order of a scan, or on the time of reading.
 */
export function addToDigest(digest: bigint, type: KeyType, command: Args): bigint {
  if (type === 'stream')
    return hashOf(command[0] === 'XCLAIM' ? command.slice(0, -1) : command, digest)
  if (type === 'string' || type === 'list') return hashOf(command.slice(2), digest)
  const width = wordsPerMember(type)
  let sum = digest
  for (let at = 2; at < command.length; at += width)
    sum += hashOf(command.slice(at, at + width), 0n)
  return sum
}
