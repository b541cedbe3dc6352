/** Hidden ranges in the executor: long requests, watches and changes of leader. */
import { expect, test } from 'bun:test'
import { trialWork } from '../../../src/redis/data/work.ts'
import { hasHiddenRows } from '../commands/memory.ts'
import { type ExecutorOptions, limits, mib, openExecutor } from './executor.ts'

const members = Array.from({ length: 1500 }, (_, at) => `${at} m${at}`).join(' ')
const read = 'ZRANGE z 0 -1 WITHSCORES'
const pushOf = (letter: string) => `RPUSH list${` ${letter.repeat(10_000)}`.repeat(700)}`

function openTrimmed(options: ExecutorOptions) {
  const node = openExecutor(options)
  node.run('a', `ZADD z ${members}`)
  expect(node.run('a', 'ZREMRANGEBYSCORE z 2 1497')).toEqual([':1496\r\n'])
  node.run('a', 'ZADD z 900 m5 5 m900')
  return node
}

test.each([
  ['short', trialWork],
  ['long', { ...trialWork, steps: 100 }],
])('each new leader goes on with the sweep after a %s removal', (_, trialWork) => {
  const unhidden = openTrimmed({ trialWork: { ...trialWork, removedMembers: Infinity } })
  expect(hasHiddenRows(unhidden.stored.rows)).toBe(false)
  const { stored } = openTrimmed({ trialWork })
  let leaders = 0
  for (; hasHiddenRows(stored.rows); leaders++) {
    const { run, faults } = openExecutor({ stored })
    expect([run('a', read), faults]).toEqual([unhidden.run('a', read), []])
  }
  expect(leaders).toBeGreaterThan(5)
  expect(stored.rows).toEqual(unhidden.stored.rows)
})

test('the sweep of a watched key does not abort a transaction', () => {
  const { send, finish, clock, stored, replies } = openTrimmed({})
  const session = send('a', ['WATCH z'])
  for (; hasHiddenRows(stored.rows); clock.ms += 250) finish()
  const id = send('a', [['ZCARD z']], 1, session)
  finish()
  expect(replies.get(id)).toEqual(['*1\r\n:6\r\n'])
})

test('a long transaction can fill the room that its own removal has made', () => {
  const { run } = openExecutor({ limits: { ...limits, appBytes: 8 * mib } })
  run('a', pushOf('x'))
  expect(run('a', ['LTRIM list 0 0', pushOf('x')])).toEqual(['*2\r\n+OK\r\n:701\r\n'])
})

test('hidden rows stay while the file is behind', () => {
  const { pass, clock, stored } = openTrimmed({})
  const { size } = stored.rows
  for (; clock.ms < 1000; clock.ms += 250) pass({ isWriteBehind: true })
  expect(stored.rows.size).toBe(size)
  pass()
  expect(stored.rows.size).toBeLessThan(size)
})

/** The list has 7 MB of interim rows, which the sweep must move. */
function openRefilled(appId: string) {
  const node = openExecutor()
  node.run(appId, pushOf('x'))
  node.run(appId, ['LTRIM list 0 0', pushOf('y')])
  expect(hasHiddenRows(node.stored.rows)).toBe(true)
  return node
}

test.each([
  ['a', 'b'],
  ['b', 'a'],
])('while the sweep fills passes for app %s, app %s waits for at most one', (swept, other) => {
  const { send, pass, clock, replies, stored } = openRefilled(swept)
  while (hasHiddenRows(stored.rows)) {
    const id = send(other, ['SET k v'])
    for (let passes = 0; passes < 2; passes++) {
      clock.ms += 250
      pass()
    }
    expect(replies.get(id)).toEqual(['+OK\r\n'])
  }
})

test('the sweep writes no values into the reserve of a full disk', () => {
  const { pass, clock, stored, run } = openRefilled('a')
  const before = new Map(stored.rows)
  for (; clock.ms < 2000; clock.ms += 250) pass({ spareBytes: -1 })
  const written = [...stored.rows].filter(([key, value]) => value !== before.get(key))
  expect(written.filter(([, value]) => value.length >= 10_000).length).toBe(0)
  for (; hasHiddenRows(stored.rows); clock.ms += 250) pass()
  expect(run('a', 'LLEN list')).toEqual([':701\r\n'])
})
