/** How the executor shares its time and its replies between apps, with a clock that tests move. */
import { expect, test } from 'bun:test'
import { Executor } from '../../../src/redis/replication/executor.ts'
import {
  encodeOperation,
  type Operation,
  pauseId,
  readAnswer,
} from '../../../src/redis/replication/messages.ts'
import { field, Reader, toBuffer, uint } from '../../../src/store/redis/codec.ts'
import { decodeRedisEntry } from '../../../src/store/redis/entry.ts'
import { seed } from '../../seed.ts'
import { Prng } from '../../sim/prng.ts'
import { RedisMedium } from '../../sim/redis-medium.ts'

const mib = 2 ** 20
const limits = { appBytes: 64 * mib, valueBytes: mib, scriptSteps: 1e6, scriptMemoryBytes: 8 * mib }
/** Takes a second of the test's clock. */
const slow = 'PUBLISH slow m'

function openExecutor(mayPause = true) {
  const stored = new RedisMedium()
  const clock = { ms: 0 }
  const faults: unknown[] = []
  const replies = new Map<number, readonly string[]>()
  const pauses: [number, string | undefined][] = []
  const executor = new Executor(
    { epoch: 1, nowMs: 0, effects: '', limits, turnBytes: 512 * 1024 },
    {
      stored,
      wallMs: () => clock.ms,
      monotonicMs: () => clock.ms,
      random: Math.random,
      onRun: () => {},
      onFault: (_cause, operation, appId) => faults.push([operation, appId]),
      countSubscribers: () => {
        clock.ms += 1000
        return 0
      },
    },
  )
  let apps: Map<string, string> | undefined = new Map([
    ['a', '1'],
    ['b', '1'],
  ])
  let messages = ''
  let lastId = 0
  const post = (operation: Operation, stream = 1) => {
    messages += uint(stream) + field(encodeOperation(operation))
  }
  /** Returns the id of the batch and of its session. */
  const send = (appId: string, lines: readonly string[], stream = 1) => {
    const requests = lines.map(line => ({ command: line.split(' ') }))
    const id = ++lastId
    const rest = { protocol: 2, wasWatching: false, waitedMs: 0 } as const
    post({ type: 'batch', session: id, id, appId, requests, ...rest }, stream)
    return id
  }
  /** Returns whether more work is waiting. */
  const turn = () => {
    const input = { messages, apps, mayPause, isPartial: false, isDiskFull: false }
    const output = executor.turn({ ...input, mayPageStrings: true, durableSequence: -1 })
    messages = ''
    apps = undefined
    const entry = output.entry === '' ? undefined : decodeRedisEntry(toBuffer(output.entry))
    for (const [stream, text] of [
      ...(entry?.type === 'turn' ? entry.parcels : []),
      ...output.parcels,
    ]) {
      for (const reader = new Reader(text); reader.hasMore; ) {
        const answer = readAnswer(reader)
        if (answer.id === pauseId) pauses.push([stream, answer.retry[0]])
        else if (answer.replies.length > 0) replies.set(answer.id, answer.replies)
      }
    }
    return output.wakeInMs === 0
  }
  const finish = () => {
    while (turn());
  }
  const run = (appId: string, ...lines: string[]) => {
    const id = send(appId, lines)
    finish()
    return replies.get(id)
  }
  return { stored, clock, faults, replies, pauses, post, send, turn, finish, run }
}

test('slow commands, on many connections or in a pipeline, do not add up for another app', () => {
  const { clock, replies, send, turn } = openExecutor()
  for (let count = 0; count < 10; count++) send('a', Array(10).fill(slow))
  for (let round = 0; round < 5; round++) {
    turn()
    const sentMs = clock.ms
    const get = send('b', ['GET k'])
    turn()
    expect([replies.get(get), clock.ms]).toEqual([['$-1\r\n'], sentMs])
  }
  expect(clock.ms).toBe(5000)
})

test('an app that was idle has saved up no time', () => {
  const { replies, send, turn, run } = openExecutor()
  for (let count = 0; count < 10; count++) run('a', slow)
  const ids = ['b', 'b', 'b', 'b', 'a', 'a'].map(appId => send(appId, [slow]))
  for (let count = 0; count < 4; count++) turn()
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

test('nodes of an older version are not paused', () => {
  const { pauses, run } = openExecutor(false)
  run('a', `SET page ${'x'.repeat(mib)}`)
  expect(run('a', 'MGET page page page page page')).toHaveLength(1)
  expect([run('a', 'EXISTS page'), pauses]).toEqual([[':1\r\n'], []])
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
  const { stored, clock, faults, turn } = openExecutor()
  turn()
  stored.keys = () => {
    throw new TypeError('injected')
  }
  for (; clock.ms < 60_000; clock.ms += 250) turn()
  expect(faults).toContainEqual(['Redis expiry', 'a'])
  expect(faults.length).toBeLessThan(20)
})
