/** What partial writes cost, the figures about keys, and values that are damaged. */
import { expect, test } from 'bun:test'
import { Store } from '../../../src/redis/data/store.ts'
import { entryWork } from '../../../src/redis/data/work.ts'
import { checksum } from '../../../src/redis/dump/checksum.ts'
import { listpackBytes, littleEndian, stringBytes } from '../../../src/redis/dump/output.ts'
import { decodePayload } from '../../../src/redis/dump/payload.ts'
import { MemoryRedis, MemoryRows } from './memory.ts'

const names = (count: number) => Array.from({ length: count }, (_, index) => `n${1e5 + index}`)

function writtenBytes({ rows }: MemoryRedis): number {
  return rows.undo.reduce((sum, [key]) => sum + key.length + (rows.values.get(key)?.length ?? 0), 0)
}

test('a change to a large string writes one page, and deleting it leaves none', () => {
  const redis = new MemoryRedis()
  redis.run('set k', 'a'.repeat(500_000))
  redis.run('setbit k 0 1')
  for (const line of [
    'setbit k 800000 1',
    'bitfield k incrby u8 #7 1',
    'append k b',
    'setbit k 8388607 1',
  ]) {
    redis.run(line)
    expect(writtenBytes(redis)).toBeWithin(1, 1100)
  }
  redis.run('setbit k 0 1')
  expect(redis.writtenRows).toBe(0)
  expect(redis.run('bitfield k set u8 0 0 set u8 8388608 1')).toContain('FND_REDIS_MAX_VALUE')
  expect(redis.run('bitcount k')).toBe(1_500_006)
  redis.run('del k')
  redis.sweepAll()
  expect([...redis.rows.values.keys()]).toEqual(['n'])
})

test('a transaction can use small parts of large values many times', () => {
  const redis = new MemoryRedis()
  redis.run('set bits', 'a'.repeat(500_000))
  redis.run('pfadd count', ...names(3000))
  const transaction = names(6000).flatMap(name => [
    ['pfadd', 'count', name],
    ['getbit', 'bits', '1'],
  ])
  expect(redis.send({ transaction })).toHaveLength(12_000)
  redis.run('pfadd whole', ...names(6000))
  expect(redis.run('get count')).toBe(redis.run('get whole'))
})

test('MEMORY USAGE gives what a key adds to its app', () => {
  const writes = [
    [['set k v ex 100']],
    [['set k', 'x'.repeat(5000)], ['setbit k 900000 1']],
    [['hset k', ...names(1000)]],
    [['rpush k', ...names(640)]],
    [['zadd k', ...names(500).flatMap(name => ['1', name])]],
    [
      ...names(300).map(name => ['xadd k * f', name]),
      ['xgroup create k g 0'],
      ['xreadgroup group g c streams k >'],
    ],
  ]
  for (const commands of writes) {
    const redis = new MemoryRedis()
    redis.run('set other 1')
    const before = redis.usedBytes()
    expect(redis.run('memory usage k')).toBeNull()
    for (const [line = '', ...more] of commands) redis.run(line, ...more)
    expect(redis.run('memory usage k')).toBe(redis.usedBytes() - before)
  }
})

test('INFO counts hits, misses and expired keys', () => {
  const redis = new MemoryRedis()
  for (const line of ['set a 1 px 5', 'set b 1 px 5', 'mget a b c', 'incr a']) redis.run(line)
  redis.nowMs += 10
  redis.run('get a')
  redis.sweepAll()
  expect(redis.run('info stats')).toBe(
    '# Stats\r\nexpired_keys:2\r\nkeyspace_hits:2\r\nkeyspace_misses:2\r\n',
  )
})

test('float decrements undo their increments', () => {
  const redis = new MemoryRedis()
  for (let n = 1; n < 200; n++) {
    redis.run(`incrbyfloat k ${1 / n}`)
    expect(redis.run(`incrbyfloat k ${-1 / n}`)).toBe('0')
  }
})

test('a damaged HyperLogLog is refused', () => {
  const redis = new MemoryRedis()
  redis.run('pfadd k a b c')
  redis.run('append k hello')
  expect(redis.run('pfcount k')).toStartWith('-INVALIDOBJ')
  redis.run('setrange k 4', '\0')
  expect(redis.run('pfadd k d')).toStartWith('-WRONGTYPE')
})

test('the damaged dump of a stream is refused, or gives a sound stream', () => {
  const redis = new MemoryRedis()
  for (const line of ['xadd k 1 a b', 'xadd k 2 c d', 'xgroup create k g 0']) redis.run(line)
  redis.run('xreadgroup group g c streams k >')
  const body = (redis.run('dump k') as string).slice(0, -8)
  for (let at = 1; at < body.length; at++) {
    for (const byte of '\0\x01\x7f\x81\xff') {
      const damaged = body.slice(0, at) + byte + body.slice(at + 1)
      redis.run('del k')
      if (redis.run('restore k 0', damaged + checksum(damaged)) !== '+OK') {
        expect(redis.run('exists k')).toBe(0)
        continue
      }
      expect(redis.run('xrange k - +')).toHaveLength(redis.run('xlen k') as number)
      expect(redis.run('restore k 0', redis.run('dump k') as string, 'replace')).toBe('+OK')
    }
  }
})

test('each item of a dump counts towards the limits, however small it is', () => {
  const intset = stringBytes(littleEndian(2, 4) + littleEndian(1000, 4) + '\0'.repeat(2000))
  for (const value of [`\x0b${intset}`, `\x14${listpackBytes(Array(1000).fill(0))}`]) {
    const body = value + littleEndian(11, 2)
    for (const limit of [{ steps: 900 }, { readBytes: 50_000 }]) {
      const store = new Store(new MemoryRows(), { ...entryWork, ...limit })
      expect(() => decodePayload(body + checksum(body), store)).toThrow('more than')
    }
  }
})

test.each([
  ['rpop l', 3, 'a b c L e'],
  ['ltrim l 0 4', 3, 'a b c L e'],
  ['lrem l 0 b', 0, 'L c d e'],
])('%s loses nothing from a chunk that is still too large', (line, index, expected) => {
  const redis = new MemoryRedis()
  redis.run('rpush l a b c d e b')
  redis.run(`lset l ${index}`, 'L'.repeat(2000))
  redis.run(line)
  expect((redis.run('lrange l 0 -1') as string[]).map(item => item[0]).join(' ')).toBe(expected)
})
