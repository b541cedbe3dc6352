/** How the executor shares its time and its replies between apps, with a clock that tests move. */
import { expect, test } from 'bun:test'
import { seed } from '../../seed.ts'
import { Prng } from '../../sim/prng.ts'
import { mib, openExecutor } from './executor.ts'

/** Takes a second of the test's clock. */
const slow = 'PUBLISH slow m'

test('slow commands, on many connections or in a pipeline, do not add up for another app', () => {
  const { clock, replies, send, pass } = openExecutor()
  for (let count = 0; count < 10; count++) send('a', Array(10).fill(slow))
  for (let round = 0; round < 5; round++) {
    pass()
    const sentMs = clock.ms
    const get = send('b', ['GET k'])
    pass()
    expect([replies.get(get), clock.ms]).toEqual([['$-1\r\n'], sentMs])
  }
  expect(clock.ms).toBe(5000)
})

test('an app that was idle has saved up no time', () => {
  const { replies, send, pass, run } = openExecutor()
  for (let count = 0; count < 10; count++) run('a', slow)
  const ids = ['b', 'b', 'b', 'b', 'a', 'a'].map(appId => send(appId, [slow]))
  for (let count = 0; count < 4; count++) pass()
  expect(ids.slice(4).some(id => replies.has(id))).toBe(true)
})

test('replies wait for a node without room, but not those of other nodes and apps', () => {
  const { replies, pauses, post, send, finish, run } = openExecutor()
  run('a', `SET page ${'x'.repeat(mib)}`)
  const reader = send('a', ['XREAD BLOCK 0 STREAMS s 0'])
  const gets = Array.from({ length: 6 }, () => send('a', ['GET page']))
  const others = [send('b', ['GET page']), send('a', ['XADD s * f v'], 2)]
  const answered = (ids: number[]) => ids.filter(id => replies.has(id)).length
  finish()
  expect([answered(gets), answered([reader]), answered(others), pauses]).toEqual([
    4,
    0,
    2,
    [[1, 'a']],
  ])
  post({ type: 'resume', appId: 'a' })
  finish()
  expect([answered(gets), answered([reader])]).toEqual([6, 1])
})

test('a batch still runs after its client has left, but not after its stream has ended', () => {
  const { post, send, run } = openExecutor()
  for (const line of ['SET left 1', 'BLPOP list 0'])
    post({ type: 'leave', session: send('a', [line]) })
  send('a', ['SET fenced 1'], 2)
  post({ type: 'fence' }, 2)
  expect(run('a', 'EXISTS left', 'EXISTS fenced', 'RPUSH list x', 'LLEN list')).toEqual(
    [1, 0, 1, 1].map(count => `:${count}\r\n`),
  )
})

test('a bug in any read of a script leaves none of its effects, and no other command fails', () => {
  const prng = new Prng(seed)
  const script = "for(i)in(('abcdefgh'):gmatch('.'))do(redis.call)('sadd',i..ARGV[1],1)end".replace(
    '(i)',
    '\ti\t',
  )
  for (let round = 0; round < 5; round++) {
    const { stored, faults, replies, send, finish, run } = openExecutor()
    const first = send('a', [`EVAL ${script} 0 first`])
    finish()
    expect(replies.get(first)).toEqual(['$-1\r\n'])
    let left = prng.below(8)
    stored.get = () => {
      if (left-- === 0) throw new TypeError('injected')
      return undefined
    }
    expect(
      run('a', `EVAL ${script} 0 second`, 'DBSIZE', `EVAL ${script} 0 third`, 'DBSIZE'),
    ).toEqual([expect.stringContaining('changed nothing'), ':8\r\n', '$-1\r\n', ':16\r\n'])
    expect(faults).toEqual([['Redis command', 'a']])
  }
})

test('an expiry that keeps failing is tried less and less often', () => {
  const { stored, clock, faults, pass } = openExecutor()
  pass()
  stored.keys = () => {
    throw new TypeError('injected')
  }
  for (; clock.ms < 60_000; clock.ms += 250) pass()
  expect(faults).toContainEqual(['Redis expiry', 'a'])
  expect(faults.length).toBeLessThan(20)
})
