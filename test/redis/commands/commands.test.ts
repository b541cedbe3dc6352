/** What a comparison with Redis cannot show: time, chance, limits, blocking and the rows. */
import { describe, expect, test } from 'bun:test'
import { commandTable } from '../../../src/redis/command-table.ts'
import { expireIfDue } from '../../../src/redis/execute.ts'
import { formatDouble } from '../../../src/redis/reply.ts'
import { MemoryRedis } from './memory.ts'

const names = (count: number) => Array.from({ length: count }, (_, index) => `n${index}`)
const scored = (count: number) => names(count).flatMap((name, index) => [String(index), name])

function fillEveryType(redis: MemoryRedis): void {
  redis.run('set string', 'x'.repeat(5000))
  redis.run('hset hash', ...names(600))
  redis.run('rpush list', ...names(300))
  redis.run('sadd set', ...names(300))
  redis.run('zadd zset', ...scored(300))
  redis.run('xadd stream * a b')
  redis.run('xgroup create stream g 0')
  redis.run('xreadgroup group g c streams stream >')
}

test('every command of the table runs', () => {
  const redis = new MemoryRedis()
  for (const { name, arity } of commandTable.values()) {
    const reply = redis.run(name, ...Array<string>(Math.abs(arity) - 1).fill('1'))
    expect(`${name}: ${JSON.stringify(reply)}`).not.toMatch(/unknown command/)
  }
})

test('the help that an error recommends exists', () => {
  const redis = new MemoryRedis()
  expect(redis.run('xinfo wrong')).toEndWith('Try XINFO HELP.')
  expect(redis.run('xinfo help')).toContainEqual({ tag: '+', value: 'GROUPS' })
})

test('doubles are written as Redis 7.2 writes them', () => {
  const values = [0.1, -0, 1e15, 2 ** 62, 1e19, 1.2345e30, 1e-6, 1.5e-7, 1 / 3, -Infinity]
  expect(values.map(formatDouble).join(' ')).toBe(
    '0.1 -0 1000000000000000 4611686018427387904 1e+19 1.2345e+30 0.000001 1.5e-7 ' +
      '0.3333333333333333 -inf',
  )
  const redis = new MemoryRedis()
  redis.run('set k 0.1')
  expect(redis.run('incrbyfloat k 0.2')).toBe('0.3')
  expect(redis.run('incrbyfloat k 99.7')).toBe('100')
})

test('a range by name works where the scores differ', () => {
  const redis = new MemoryRedis()
  redis.run('zadd z 0 a 1 b 2 c 3 d')
  expect(redis.run('zrangebylex z (a [c')).toEqual(['b', 'c'])
})

describe('expiry', () => {
  test('a key lives until its deadline, and its end is a change', () => {
    const redis = new MemoryRedis()
    redis.run('set k v px 100')
    redis.nowMs += 100
    expect(redis.run('pttl k')).toBe(0)
    redis.nowMs += 1
    redis.changed = []
    expect(redis.run('scan 0')).toEqual(['0', []])
    expireIfDue(redis, 0, 'k')
    expect(redis.changed).toEqual(['k'])
    expect(redis.run('dbsize')).toBe(0)
  })

  test('the sweep follows a deadline that was moved or removed', () => {
    const redis = new MemoryRedis()
    for (const key of ['later', 'sooner', 'never']) redis.run(`set ${key} v ex 10`)
    redis.run('expire later 20')
    expect(redis.writtenRows).toBe(1)
    redis.run('expire sooner 1')
    redis.run('persist never')
    const keysAfter = (seconds: number) => {
      redis.nowMs += seconds * 1000
      redis.sweepAll()
      return redis.run('info')
    }
    expect(keysAfter(2)).toContain('keys=2,expires=1')
    expect(keysAfter(10)).toContain('keys=2,expires=1')
    expect(keysAfter(10)).toContain('keys=1,expires=0')
  })
})

describe('rows', () => {
  const keys = ['string', 'hash', 'list', 'set', 'zset', 'stream']
  test.each([
    ['DEL', [`del ${keys.join(' ')}`]],
    ['expiry', keys.map(key => `pexpire ${key} 1`)],
    ['FLUSHDB', ['flushdb']],
    ['SET', [...keys.map(key => `set ${key} v`), `del ${keys.join(' ')}`]],
    ['SCRIPT FLUSH', ['script load return', 'script flush', 'flushall']],
  ])('only the totals are left after %s and the sweep', (_, lines) => {
    const redis = new MemoryRedis()
    fillEveryType(redis)
    for (const line of lines) redis.run(line)
    redis.nowMs += 2
    redis.sweepAll()
    expect([...redis.rows.values.keys()]).toEqual(['n'])
  })

  test('the stored format does not change', () => {
    const redis = new MemoryRedis()
    fillEveryType(redis)
    redis.run('hset small a b')
    redis.run('set', 'k'.repeat(3000), 'v', 'ex', '5')
    redis.run('script load return')
    const rows = [...redis.rows.values].sort(([a], [b]) => (a < b ? -1 : 1))
    expect(Bun.hash.crc32(JSON.stringify(rows))).toBe(4107831808)
  })

  test('the sweep frees more than one request may read', () => {
    const redis = new MemoryRedis()
    const large = 'x'.repeat(2 ** 20)
    for (const name of names(70)) redis.run('hset h', name, large)
    redis.run('del h')
    redis.sweepAll()
    expect([...redis.rows.values.keys()]).toEqual(['n'])
  })

  test.each([
    'lpush list x',
    'rpop list',
    'lindex list -1',
    'zadd zset 150.5 x',
    'zpopmin zset',
    'zrangebyscore zset 200 +inf limit 0 2',
    'zrange zset -1 -1',
    'hincrby hash x 1',
    'spop set',
    'xadd stream maxlen ~ 1000 * a b',
    'del zset',
    'rename list other',
  ])('%s touches few rows of a large key', line => {
    const redis = new MemoryRedis()
    fillEveryType(redis)
    redis.rows.reads = 0
    redis.run(line)
    expect(redis.rows.reads).toBeLessThanOrEqual(6)
    expect(redis.writtenRows).toBeLessThanOrEqual(3)
  })

  test('commands that change nothing write nothing', () => {
    const redis = new MemoryRedis()
    fillEveryType(redis)
    const lines = ['set string v nx', 'sadd set n1', 'zadd zset 1 n1', 'lpop none', 'del none']
    for (const line of [...lines, 'xreadgroup group g c streams stream >', 'hgetall none']) {
      redis.run(line)
      expect([line, redis.writtenRows]).toEqual([line, 0])
    }
  })
})

test.each([
  ['scan', 'del', 1],
  ['sscan set', 'srem set', 1],
  ['hscan hash', 'hdel hash', 2],
  ['zscan zset', 'zrem zset', 2],
])('%s returns all that stays while other names are deleted', (scan, remove, width) => {
  const redis = new MemoryRedis()
  const all = [...names(300), `${'x'.repeat(3000)}a`, `${'x'.repeat(3000)}b`]
  for (const name of all) {
    redis.run('mset', name, 'v')
    redis.run('sadd set', name)
    redis.run('hset hash', name, 'v')
    redis.run('zadd zset 1', name)
  }
  const doomed = all.splice(0, 20)
  const seen: string[] = []
  let cursor = '0'
  do {
    const page = redis.run(scan, cursor, 'count', '10') as [string, string[]]
    cursor = page[0]
    expect(Number(cursor)).toBeLessThan(2 ** 53)
    seen.push(...page[1].filter((_, index) => index % width === 0))
    redis.run(remove, doomed.pop() ?? 'none')
  } while (cursor !== '0')
  expect(doomed).toEqual([])
  expect(seen).toEqual(expect.arrayContaining(all))
})

test('a scan without a count takes a hundred keys at a time', () => {
  const redis = new MemoryRedis()
  for (const name of names(300)) redis.run('set', name, 'v')
  expect((redis.run('scan 0') as [string, string[]])[1]).toHaveLength(100)
})

test.each([10, 400])('random members of a set of %d', size => {
  const redis = new MemoryRedis()
  redis.run('sadd s', ...names(size))
  expect(new Set(redis.run('srandmember s 8') as string[]).size).toBe(8)
  expect(redis.run('srandmember s -500')).toHaveLength(500)
  const popped = [8, size / 2, size].flatMap(count => redis.run(`spop s ${count}`) as string[])
  expect(popped.sort()).toEqual(names(size).sort())
  expect(redis.run('randomkey')).toBeNull()
})

describe('blocking', () => {
  test('a command names its keys and timeout, and fixes `$`', () => {
    const redis = new MemoryRedis()
    redis.run('xadd s 5-1 a b')
    const blockOf = (line: string) => redis.execute({ command: line.split(' ') }, 3)
    expect(blockOf('blpop a b 0.25')).toMatchObject({
      block: { keys: ['a', 'b'], timeoutMs: 250, timeoutReply: '_\r\n' },
    })
    expect(blockOf('xread block 0 streams s t $ $')).toMatchObject({
      block: { keys: ['s', 't'], retry: 'xread block 0 streams s t 5-1 0-0'.split(' ') },
    })
  })

  test('nothing blocks in a transaction or script', () => {
    const redis = new MemoryRedis()
    const transaction = ['blpop a 0', 'brpoplpush a b 0'].map(line => line.split(' '))
    expect(redis.execute({ transaction })).toMatchObject({ reply: '*2\r\n*-1\r\n$-1\r\n' })
    expect(redis.run('eval', "return redis.call('bzpopmin', 'z', 0) == false", '0')).toBe(1)
  })
})

describe('limits', () => {
  test('a full app refuses growth, and still reads and frees', () => {
    const redis = new MemoryRedis({ appBytes: 2000 })
    redis.run('rpush list', ...names(1000))
    expect(redis.run('set k v')).toStartWith('-OOM')
    expect(redis.run('eval', "return redis.call('incr', 'k')", '0')).toStartWith('-OOM')
    expect(
      redis.send({
        transaction: [
          ['lpop', 'list'],
          ['incr', 'k'],
        ],
      }),
    ).toMatchObject({
      value: expect.stringMatching(/^EXECABORT.*OOM/),
    })
    expect(redis.run('lpop list')).toBe('n0')
    expect(redis.run('eval', "return redis.call('del', 'list')", '0')).toBe(1)
    expect(redis.run('set k v')).toBe('+OK')
  })

  test.each(['', '#!lua flags=allow-oom\n'])('a script %j stops growing a full app', flags => {
    const redis = new MemoryRedis({ appBytes: 100_000 })
    const script = `${flags}redis.call('del', KEYS[1]) return redis.call('set', KEYS[2], ARGV[1])`
    const move = (from: string, to: string) =>
      redis.run('eval', script, '2', from, to, 'x'.repeat(1000))
    const replies = Array.from({ length: 150 }, (_, at) => move('none', `k${at + 100}`))
    expect(replies.at(-1)).toMatch(/^-OOM/)
    expect(redis.usedBytes()).toBeWithin(108_000, 110_001)
    expect(move('k100', 'k999')).toBe('+OK')
  })

  test('no command makes a value above the limit', () => {
    const redis = new MemoryRedis({ valueBytes: 100 })
    expect(redis.run('set k', 'x'.repeat(100))).toBe('+OK')
    const large = 'x'.repeat(101)
    for (const line of ['append k x', 'setrange k 100 x', `set k ${large}`, `hset h f ${large}`]) {
      expect(redis.run(line)).toMatch(/^-ERR string exceeds .* FND_REDIS_MAX_VALUE/)
    }
  })

  test('a request that does too much has no effects', () => {
    const redis = new MemoryRedis()
    redis.run('sadd s a')
    redis.run('set large', 'x'.repeat(2 ** 20))
    const before = new Map(redis.rows.values)
    redis.changed = []
    const excesses = [
      [['srandmember', 's', '-2000000']],
      [['mget', ...Array<string>(200).fill('large')]],
      [['lcs', 'large', 'large']],
      names(20).map(name => ['copy', 'large', name]),
    ]
    for (const commands of excesses) {
      const transaction = [['set', 'k', 'v'], ['publish', 'c', 'm'], ...commands]
      expect(redis.execute({ transaction })).toMatchObject({
        reply: expect.stringMatching(/^-ERR the request .* Nothing was changed/),
      })
    }
    expect([redis.rows.values, redis.changed, redis.published]).toEqual([before, [], []])
  })
})
