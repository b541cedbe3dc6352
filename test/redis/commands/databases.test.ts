/** The rows of several databases: their format, their expiry, and the quota that they share. */
import { expect, test } from 'bun:test'
import { trialWork } from '../../../src/redis/data/work.ts'
import { sweep } from '../../../src/redis/execute.ts'
import { openExecutor } from '../replication/executor.ts'
import { MemoryRedis } from './memory.ts'

const members = (count: number) => Array.from({ length: count }, (_, at) => `member${at}`)

test('an app that uses only database 0 has the totals of 0.9.0', () => {
  const redis = new MemoryRedis()
  redis.rows.put('n', '\x02\x01\x07\0\0')
  redis.send({ command: ['get', 'k'], database: 3 })
  redis.send({ transaction: [['select', '3'], ['flushdb'], ['select', '0'], ['set', 'k', 'v']] })
  expect(redis.rows.get('n')).toBe('\x02\x01\x07\x01\0')
  expect([...redis.rows.values.keys()].sort()[0]).toStartWith('d\0\0\0\x02k')
})

test('keys expire in every database, however many are due in another', () => {
  const redis = new MemoryRedis()
  for (const key of members(100)) redis.run(`set ${key} v px 10`)
  redis.run('move member0 15')
  redis.nowMs += 20
  sweep(redis, 10)
  expect(redis.run('info keyspace')).toMatch(/^# Keyspace\r\ndb0:keys=94,expires=94,avg_ttl=0\r\n$/)
  redis.sweepAll()
  expect([...redis.rows.values.keys()]).toEqual(['n'])
})

test('the sweep of a flushed database takes no keys that were swapped into its place', () => {
  const redis = new MemoryRedis()
  for (const database of [0, 1, 0, 1, 1, 0]) {
    redis.database = database
    redis.run('sadd old', ...members(2500))
    for (const line of ['flushdb', 'set kept v', 'swapdb 0 1', 'flushdb']) redis.run(line)
  }
  redis.sweepAll()
  expect(redis.send({ command: ['keys', '*'], database: 1 })).toEqual(['kept'])
  expect(redis.send({ command: ['randomkey'], database: 1 })).toBe('kept')
  expect(redis.run('randomkey')).toBeNull()
  expect(redis.rows.values.size).toBe(2)
})

test('all databases share the quota, and moves do not take a full app beyond it', () => {
  const redis = new MemoryRedis({ appBytes: 10_000 })
  redis.run('sadd large', ...members(500))
  const { bytes } = redis.rows
  for (let step = 1; step <= 15; step++) {
    expect(redis.run(`move large ${step}`)).toBe(1)
    redis.database = step
  }
  expect(redis.rows.bytes).toBeLessThan(2.2 * bytes)
  expect(redis.send({ command: ['set', 'k', 'v'], database: 7 })).toMatchObject({ tag: '-' })
  expect([redis.run('scard large'), redis.run('flushdb')]).toEqual([500, '+OK'])
  expect(redis.run('set k v')).toBe('+OK')
})

test('a move that is a long request serves the waiter of its target', () => {
  const node = openExecutor({ trialWork: { ...trialWork, writtenRows: 50 } })
  node.run(
    'a',
    `zadd jobs ${members(200)
      .map((member, at) => `${at} ${member}`)
      .join(' ')}`,
  )
  const requests = [{ command: ['bzpopmin', 'jobs', '0'], database: 2 }]
  const batch = { session: 99, id: 99, appId: 'a', wasWatching: false, waitedMs: 0, requests }
  node.post({ type: 'batch', protocol: 2, ...batch })
  node.send('a', ['move jobs 2'])
  node.pass()
  expect(node.longInputs.length + Number(node.pass())).toBeGreaterThan(0)
  node.finish()
  expect(node.replies.get(99)?.[0]).toContain('member0')
  expect(node.run('a', ['dbsize', 'select 2', 'zcard jobs'])).toEqual([
    '*3\r\n:0\r\n+OK\r\n:199\r\n',
  ])
})
