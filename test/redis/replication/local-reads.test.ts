/** Which reads a node answers from its own rows, and which it leaves to the leader. */

import { expect, test } from 'bun:test'
import { FndError } from '../../../src/base/errors.ts'
import { criticalScheduler } from '../../../src/raft/scheduler.ts'
import { AppliedRanges } from '../../../src/redis/replication/rows/applied-ranges.ts'
import { AppliedRows } from '../../../src/redis/replication/rows/applied-rows.ts'
import { RedisDb } from '../../../src/store/redis/db.ts'
import { noRanges } from '../../store/no-ranges.ts'
import { limits, openExecutor } from './executor.ts'
import { openSessions } from './sessions.ts'

const value = '$1\r\nv\r\n'
const nil = '$-1\r\n'

test('small reads wait for a read index, and the leader gets only their counts', () => {
  const { connect, reads, tick, timers, operations } = openSessions('SET k v PX 100', 'SADD s v')
  const replies = connect().call('GET k', 'GET other', 'SMEMBERS s')
  expect(replies).toEqual([])
  reads[0]?.(true, 100)
  expect(replies).toEqual([[value, nil, `*1\r\n${value}`]])
  tick()
  expect(operations()).toMatchObject([{ type: 'counts', hits: 2, misses: 1 }])
  expect(timers).toEqual([])
})

test('a node gives the replies that the executor gives', () => {
  const writes = [
    'SET old v',
    'FLUSHDB',
    'SET short v',
    `SET long ${'x'.repeat(5000)}`,
    'HSET h f v',
  ]
  const lines = ['GET old', 'GET short', 'GET long', 'GET h', 'MGET short h', 'HGETALL h', 'TYPE h']
  const { connect, reads } = openSessions(...writes)
  const replies = connect().call(...lines)
  reads[0]?.(true, 1)
  expect(replies).toEqual([
    openExecutor()
      .run('a', ...writes, ...lines)
      ?.slice(writes.length),
  ])
})

test('a node lists collections of many rows as the executor does', () => {
  const items = Array.from({ length: 200 }, (_, at) => at)
  const pairs = items.map(at => `${at % 7} m${at}`).join(' ')
  const writes = [
    ...[`ZADD z ${pairs}`, `RPUSH l ${pairs}`],
    ...['LINSERT l BEFORE m50 new', 'ZREM z m7'],
  ]
  const lines = [
    ...['ZRANGE z 0 99 WITHSCORES', 'ZREVRANGE z 5 -1', 'ZRANGEBYSCORE z (2 5 LIMIT 3 40'],
    ...['ZCOUNT z 1 3', 'LRANGE l 30 229', 'LINDEX l 200'],
  ]
  const { connect, reads } = openSessions(...writes)
  const replies = connect().call(...lines)
  reads[0]?.(true, 1)
  expect(replies).toEqual([
    openExecutor()
      .run('a', ...writes, ...lines)
      ?.slice(writes.length),
  ])
})

test('a row that was read before a snapshot is read from the new file afterwards', () => {
  const fileWith = (text: string) => ({
    get: (key: string) => (key === 'row' ? text : undefined),
    write: () => {},
    ...noRanges,
  })
  const records = fileWith('old')
  const db = new RedisDb({ records, create: () => records, scheduler: criticalScheduler })
  expect(db.get('row')).toBe('old')
  db.attach(fileWith('new'))
  expect(db.get('row')).toBe('new')
})

function failAsDamaged(): never {
  throw new FndError('data-damaged')
}

test.each<[string, (parts: ReturnType<typeof openSessions>) => unknown]>([
  ['is not confirmed', ({ reads }) => reads.shift()?.(false)],
  ["meets a key that is due by the leader's time", ({ reads }) => reads.shift()?.(true, 101)],
  ['meets a deadline without that time', ({ reads }) => reads.shift()?.(true)],
  [
    'meets a key that is due by the last entry',
    ({ db }) => Object.assign(db.position, { nowMs: 101 }),
  ],
  ['finds the file closed', ({ db }) => Object.assign(db, { isAttached: false })],
  ['finds the rows ahead of the state', ({ db }) => Object.assign(db, { appliedIndex: 2 })],
  ['meets a damaged row', ({ db }) => Object.assign(db, { get: failAsDamaged })],
  ['meets a repair', ({ member }) => Object.assign(member, { isPaused: true })],
  ['has no room for its reply', ({ node }) => Object.assign(node, { hasRoom: false })],
])('a read that %s goes to the leader', (_, happen) => {
  const parts = openSessions('SET k v PX 100')
  const replies = parts.connect().call('GET k')
  happen(parts)
  parts.reads.shift()?.(true, 1)
  parts.turn()
  expect([replies, parts.batches().length]).toEqual([[], 1])
})

test('the listing of a large collection goes to the leader without a read index', () => {
  const members = Array.from({ length: 300 }, (_, at) => `m${at}`)
  const { connect, reads, turn, batches } = openSessions(`SADD s ${members.join(' ')}`)
  connect().call('SMEMBERS s')
  turn()
  expect([reads.length, batches().length]).toEqual([0, 1])
})

test('a later read index also serves the reads before it', () => {
  const { connect, reads } = openSessions('SET k v')
  const { call, replies } = connect()
  for (const key of ['k', 'other', 'k']) call(`GET ${key}`)
  reads[1]?.(true, 1)
  reads[0]?.(false)
  expect(replies).toEqual([[value], [nil]])
})

test('a read behind one at the leader asks for its index only after that is answered', () => {
  const { connect, reads, turn, batches, answer } = openSessions()
  const { call } = connect()
  call('GET k')
  reads.shift()?.(false)
  call('GET k')
  turn()
  expect([reads.length, batches().length]).toEqual([0, 1])
  answer(batches()[0]?.id ?? 0, nil)
  expect(reads).toHaveLength(1)
})

test('a node that is behind sends its reads to the leader until it has caught up', () => {
  const { connect, reads, turn, tick, batches } = openSessions()
  connect().call('GET k')
  for (let count = 0; count < 6; count++) tick()
  connect().call('GET k')
  turn()
  expect([reads.length, batches().length]).toEqual([1, 2])
  reads[0]?.(true, 1)
  connect().call('GET k')
  expect(reads).toHaveLength(2)
})

test('no local read overtakes the waiters that a pass has left unserved', () => {
  const { stored, send, pass, finish } = openExecutor({ passBytes: 1000 })
  const position = { nowMs: 0 }
  const db = { position, get: (key: string) => stored.get(key) } as unknown as RedisDb
  const lengthNow = () =>
    new AppliedRows({ db, ranges: new AppliedRanges(db), limits }, 'a', '1').run(
      [{ command: ['LLEN', 'jobs'] }],
      2,
      0,
    )
  for (let count = 0; count < 3; count++) send('a', ['BLPOP jobs 0'])
  finish()
  send('a', [`RPUSH jobs${` ${'x'.repeat(1000)}`.repeat(3)}`])
  pass()
  expect(lengthNow()).toEqual([])
  finish()
  expect(lengthNow()).toEqual([':0\r\n'])
})
