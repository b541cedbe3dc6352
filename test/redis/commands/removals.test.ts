/** Hiding a range gives the replies, and in the end the rows, that deleting it does. */
import { expect, test } from 'bun:test'
import { entryWork, trialWork } from '../../../src/redis/data/work.ts'
import { sweep } from '../../../src/redis/execute.ts'
import { seed } from '../../seed.ts'
import { Prng } from '../../sim/prng.ts'
import { hasHiddenRows, MemoryRedis, type Value } from './memory.ts'

function openHiding(removedMembers = trialWork.removedMembers, limits = {}): MemoryRedis {
  const redis = new MemoryRedis(limits)
  redis.work = { ...entryWork, removedMembers }
  return redis
}

function times(count: number, make: (at: number) => string): string[] {
  return Array.from({ length: count }, (_, at) => make(at))
}

const fills = {
  zset: (count: number) => times(count, at => `zadd k ${at} m${at}`),
  list: (count: number) => times(count, at => `rpush k ${at}`),
  stream: (count: number) => times(count, at => `xadd k ${at + 1} f v`),
}

function runAll(redis: MemoryRedis, lines: readonly string[]): Value {
  return redis.send({ transaction: lines.map(line => line.split(' ')) })
}

function scanAll(redis: MemoryRedis, command: string): string[] {
  const found: string[] = []
  let cursor = '0'
  do {
    const page = redis.run(`${command} k ${cursor} count 50`) as [string, string[]]
    cursor = page[0]
    found.push(...page[1])
  } while (cursor !== '0')
  return found
}

/** `N` is a number, `M` a member, and `I` the next id. `;` joins the commands of a transaction. */
const families = {
  zset: {
    add: 'zadd k N M',
    lines: `zremrangebyscore k N (N | zremrangebyscore k -inf N | zremrangebyrank k N -N |
      zremrangebyrank k 0 N | zremrangebyrank k -N -1 | zremrangebylex k [M + | zpopmin k N |
      zpopmax k N | zrem k M M M | zincrby k N M | zadd k xx ch N M | zmscore k M M M | zrank k M |
      zcount k N N | zrevrange k N -1 | zunion 2 k other withscores | sort k alpha |
      eval return{redis.call('zremrangebyrank','k',1,N),redis.call('zadd','k',N,'M')} 0`,
    read: 'zrange k 0 -1 withscores',
  },
  list: {
    add: 'lpush k M; rpush k M',
    lines: `ltrim k N -1 | ltrim k 0 -N | ltrim k N -N | lpop k N | rpop k N | lset k -1 M |
      lset k N M | linsert k after M M | lrem k 0 M | lindex k N | lmove k k left right`,
    read: 'lrange k 0 -1',
  },
  stream: {
    add: 'xadd k I f M',
    lines: `xtrim k maxlen N | xtrim k minid N | xtrim k maxlen ~ N | xtrim k minid ~ I limit N |
      xadd k maxlen N I f v | xtrim k maxlen 0; xsetid k 0; xadd k N f v; xadd k N f v | xdel k N |
      xgroup create k g 0; xreadgroup group g c count N streams k > | xrevrange k + N |
      xreadgroup group g c streams k 0 | xautoclaim k g d 0 0 | xinfo stream k`,
    read: 'xrange k - +',
  },
}
const anyKey = `copy k other replace | rename k t; rename other k; rename t other | del other |
  pexpire other 3 | rename k t; rename t k`

const cases = (['zset', 'list', 'stream'] as const).flatMap(type => [
  [type, 3, 150, 1000] as const,
  [type, trialWork.removedMembers, 1500, 160] as const,
])

test.each(cases)('random commands on a %s that hides over %d', (type, threshold, scale, steps) => {
  const random = new Prng(seed)
  const [hiding, plain] = [openHiding(threshold), new MemoryRedis()]
  const { add, lines, read } = families[type]
  const templates = `${lines}|${lines}|${anyKey}`.split('|')
  let lastId = 0
  const draw = (letter: string): string => {
    if (letter === 'I') return String(++lastId)
    const number = random.below(scale)
    return letter === 'N' ? String(number) : `m${number}`.padEnd(number % 40 ? 0 : 1100, 'y')
  }
  const expectSame = (template: string): void => {
    const commands = template.split(';').map(line => line.trim().replace(/[NMI]/g, draw))
    expect(runAll(hiding, commands), commands[0]).toEqual(runAll(plain, commands))
  }
  let withHiddenRows = 0
  for (let step = 0; step < steps; step++) {
    if (step % 8 === 0) expectSame(times(1 + random.below(scale), () => add).join(';'))
    expectSame(templates[random.below(templates.length)] as string)
    hiding.nowMs = ++plain.nowMs
    expectSame('exists k other')
    if (!hasHiddenRows(hiding.rows.values)) continue
    withHiddenRows++
    expectSame(read)
    if (random.below(3) === 0) sweep(hiding, 1 + random.below(scale / 2))
    if (random.below(20) > 0) continue
    for (const redis of [hiding, plain]) redis.sweepAll()
    expect(hiding.rows.values).toEqual(plain.rows.values)
  }
  for (const redis of [hiding, plain]) redis.sweepAll()
  expect(hiding.rows.values).toEqual(plain.rows.values)
  expect(hiding.changed).toEqual(plain.changed)
  expect(withHiddenRows).toBeGreaterThan(0)
})

test.each([
  ['zremrangebyscore k 5 2990', 'zset'],
  ['zremrangebyrank k 5 -5', 'zset'],
  ['xtrim k maxlen 5', 'stream'],
  ['xtrim k minid 2990', 'stream'],
  ['xadd k maxlen 5 * f v', 'stream'],
  ['ltrim k 0 4', 'list'],
  ['ltrim k -5 -1', 'list'],
] as const)('%s visits few of 3,000 members, and no reader sees the others', (line, type) => {
  const [hiding, plain] = [openHiding(), new MemoryRedis()]
  for (const redis of [hiding, plain]) runAll(redis, fills[type](3000))
  hiding.rows.reads = 0
  expect(hiding.run(line)).toEqual(plain.run(line))
  expect(hiding.writtenRows).toBeLessThan(5)
  expect(hiding.rows.reads).toBeLessThan(type === 'list' ? 10 : 600)
  const { read } = families[type]
  const restored = new MemoryRedis()
  restored.run('restore k 0', hiding.run('dump k') as string)
  expect(restored.run(read)).toEqual(plain.run(read))
  const [own = 0, expected = 0] = [hiding, plain].map(redis => Number(redis.run('memory usage k')))
  // The head also holds the range.
  expect(own - expected).toBeWithin(1, 40)
  if (type === 'stream') return
  const scan = type === 'list' ? 'fnd.lscan' : 'zscan'
  expect(scanAll(hiding, scan)).toEqual(scanAll(plain, scan))
  if (type === 'list') return
  const picked = times(20, () => hiding.run('zrandmember k') as string)
  expect(plain.run('zmscore k', ...picked)).not.toContain(null)
})

test.each(['del k', 'set k v', 'flushdb', 'pexpire k 1', 'zpopmin k 9', 'zremrangebyrank k 0 -1'])(
  '%s leaves no hidden rows behind',
  line => {
    const [hiding, plain] = [openHiding(), new MemoryRedis()]
    for (const redis of [hiding, plain]) {
      runAll(redis, [...fills.zset(3000), 'zremrangebyrank k 1 -2', 'zadd k 7 new'])
      redis.run(line)
      redis.nowMs += 2
      redis.sweepAll()
    }
    expect(hiding.rows.values).toEqual(plain.rows.values)
  },
)

test('a key with 16 hidden ranges deletes a further one at once', () => {
  const [hiding, plain] = [openHiding(3), new MemoryRedis()]
  for (const redis of [hiding, plain]) {
    const removals = times(16, at => `zremrangebyscore k ${10 * at} ${10 * at + 5}`)
    runAll(redis, [...fills.zset(300), ...removals])
    expect([redis.run('zremrangebyscore k 200 209'), redis.writtenRows]).toEqual([10, 21])
    redis.sweepAll()
  }
  expect(hiding.rows.values).toEqual(plain.rows.values)
})

test('an entry in a hidden range can be larger than what a sweep may write', () => {
  const redis = openHiding()
  const fields = times(6, () => 'x'.repeat(2 ** 20))
  redis.work = { ...redis.work, writtenBytes: Infinity }
  runAll(redis, [...fills.stream(600), 'xtrim k maxlen 0', 'xsetid k 0'])
  redis.run('xadd k 7', ...fields)
  redis.work = entryWork
  redis.sweepAll()
  expect(redis.run('xrange k - +')).toEqual([['7-0', fields]])
  expect(redis.rows.values.size).toBe(3)
})

test('a full app has the room that a removal has made, even within the same script', () => {
  const redis = openHiding(500, { appBytes: 10_000 })
  runAll(redis, fills.zset(9000))
  expect(redis.run('set other v')).toStartWith('-OOM')
  const script = `redis.call('zremrangebyrank', 'k', 1, -2)
    redis.call('zadd', 'k', 5, 'm7')
    return redis.call('zrange', 'k', 0, -1)`
  expect(redis.run('eval', script, '0')).toEqual(['m0', 'm7', 'm8999'])
  expect(redis.run('set other v')).toBe('+OK')
  redis.sweepAll()
  expect(redis.rows.values.size).toBe(9)
})

test.each(['zremrangebyscore k -inf +inf', 'del k', 'flushdb'])('%s makes room at once', line => {
  const redis = openHiding(500, { appBytes: 10_000 })
  runAll(redis, fills.zset(9000))
  expect(redis.run('set other v')).toStartWith('-OOM')
  redis.run(line)
  expect(redis.run('set other v')).toBe('+OK')
})

test('a request that cannot delete enough rows gets -OOM, and keeps its deletions', () => {
  const redis = openHiding(500, { appBytes: 10_000 })
  runAll(redis, [...fills.zset(9000), 'zremrangebyrank k 1 -1'])
  redis.work = { ...redis.work, writtenRows: 15_000 }
  expect(redis.run('set other v')).toStartWith('-OOM')
  expect(redis.run('set other v')).toBe('+OK')
})

test('a random member of the few that are left costs no walk over the hidden ones', () => {
  const redis = openHiding()
  runAll(redis, [...fills.zset(3000), 'zremrangebyrank k 2 -1'])
  redis.work = { ...redis.work, steps: 20 }
  for (let tries = 0; tries < 10; tries++) expect(redis.run('zrandmember k')).toMatch(/^m[01]$/)
})

test('a head that a salvage has dropped does not stop the sweep', () => {
  const redis = openHiding()
  runAll(redis, [...fills.zset(600), 'zremrangebyrank k 1 -1', 'pexpire k 1', 'set other v px 2'])
  redis.rows.delete(redis.rows.values.keys().find(key => /^d.{4}k.{4}k$/s.test(key)) ?? '')
  redis.nowMs += 5
  redis.sweepAll()
  expect(redis.counters.expired).toBe(1)
  expect(hasHiddenRows(redis.rows.values)).toBe(false)
})
