/** Long requests, with limits so low that a few dozen members take many entries. */
import { expect, test } from 'bun:test'
import { entryWork, trialWork } from '../../../src/redis/data/work.ts'
import { newCheckpoint } from '../../../src/redis/replication/long/checkpoint.ts'
import { RedisMedium } from '../../sim/redis-medium.ts'
import { type ExecutorOptions, limits, mib, openExecutor } from './executor.ts'

const small = { passBytes: 256, trialWork: { ...trialWork, steps: 20, writtenRows: 10 } }
const members = Array.from({ length: 40 }, (_, at) => `${at} m${at}`).join(' ')
const pop = 'ZPOPMIN z 30'
const setPage = `SET page ${'x'.repeat(mib)}`
const copyPages = Array.from({ length: 7 }, (_, at) => `COPY page ${at}`)

function openFilled(options: ExecutorOptions = small) {
  const node = openExecutor(options)
  node.run('a', `ZADD z ${members}`)
  return node
}

type Node = ReturnType<typeof openFilled>

/** Calls `check` on a new executor for each number of passes that `pop` can have had. */
function afterEachPass(check: (node: Node, id: number) => void): void {
  let passes = 0
  for (let hasMore = true; hasMore; passes++) {
    const node = openFilled()
    const id = node.send('a', [pop], 2)
    for (let count = 0; count <= passes; count++) hasMore = node.pass()
    check(node, id)
    expect(node.faults).toEqual([])
  }
  expect(passes).toBeGreaterThan(10)
}

function rowsAfter(...lines: string[]) {
  const { run, stored } = openFilled({})
  for (const line of lines) run('a', line)
  return stored.rows
}

test('a long request has the reply and the rows of a short one', () => {
  const [long, short] = [openFilled(), openFilled({})]
  for (const line of [
    'COPY z copy',
    'ZUNIONSTORE union 2 z copy',
    'SORT z ALPHA STORE list',
    'ZRANGE union 0 -1 WITHSCORES',
    "EVAL return(redis.call('zremrangebyrank','union',1,-2)) 0",
    ['ZRANGE copy 0 -1', 'LTRIM list 33 -2', 'INCR z', 'RENAME list copy'],
    [pop, 'FLUSHDB'],
  ]) {
    expect(long.run('a', line)).toEqual(short.run('a', line) ?? [])
    expect(long.stored.rows).toEqual(short.stored.rows)
  }
})

test('with the real limits, a transaction returns and removes more than an entry holds', () => {
  const { run, post } = openExecutor()
  const item = 'j'.repeat(mib / 2)
  for (let count = 0; count < 16; count++) run('a', `RPUSH jobs ${item}`)
  const [reply] = run('a', ['LRANGE jobs 0 -1', 'DEL jobs']) ?? []
  expect(reply?.replaceAll(item, 'item')).toBe(
    `*2\r\n*16\r\n${`$${item.length}\r\nitem\r\n`.repeat(16)}:1\r\n`,
  )
  post({ type: 'resume', appId: 'a' })
  expect(run('a', 'EXISTS jobs')).toEqual([':0\r\n'])
})

test('with the real limits, one command trims more members than an entry holds', () => {
  const { run } = openExecutor({ trialWork: { ...trialWork, removedMembers: Infinity } })
  // A member is in the keys of two rows.
  const count = Math.ceil((1.2 * entryWork.writtenBytes) / 600)
  const pairs = Array.from({ length: count + 3 }, (_, at) => `${at} ${`${at}`.padEnd(300, 'v')}`)
  while (pairs.length > 0) run('a', `ZADD visits ${pairs.splice(0, 1000).join(' ')}`)
  expect(run('a', `ZREMRANGEBYSCORE visits 0 (${count}`)).toEqual([`:${count}\r\n`])
  expect(run('a', 'ZCARD visits')).toEqual([':3\r\n'])
})

test('the next leader has all of the change if it was answered, and otherwise none', () => {
  const [before, after] = [rowsAfter(), rowsAfter(pop)]
  afterEachPass(({ stored, replies }, id) => {
    const count = openExecutor({ ...small, stored }).run('a', 'ZCOUNT z 0 99')
    expect([count, stored.rows]).toEqual(
      replies.has(id) ? [[':10\r\n'], after] : [[':40\r\n'], before],
    )
  })
})

test('nothing commits after its stream has ended, but after its client has left', () => {
  const [before, after] = [rowsAfter(), rowsAfter(pop)]
  afterEachPass(({ stored, replies, post, finish }, id) => {
    const expected = replies.has(id) ? after : before
    post({ type: 'fence' }, 2)
    finish()
    expect(stored.rows).toEqual(expected)
  })
  afterEachPass(({ stored, post, finish }, session) => {
    post({ type: 'leave', session }, 2)
    finish()
    expect(stored.rows).toEqual(after)
  })
})

test('a flush of the app answers the request, and leaves no rows', () => {
  afterEachPass(({ stored, clock, replies, pass, finish }, id) => {
    const expected = replies.get(id) ?? ['*0\r\n']
    pass({ apps: new Map(Object.entries({ a: '2', b: '1' })) })
    for (; clock.ms < 1000; clock.ms += 250) finish()
    expect([replies.get(id), stored.rows.size]).toEqual([expected, 0])
  })
})

test('the app waits for the whole change, and other apps do not', () => {
  afterEachPass(({ replies, send, pass, finish }) => {
    const [other, own] = [send('b', ['INCR n']), send('a', ['ZCOUNT z 0 99'])]
    pass({ longResults: [], isWriteBehind: true })
    expect(replies.get(other)).toEqual([':1\r\n'])
    finish()
    expect(replies.get(own)).toEqual([':10\r\n'])
  })
})

test('keys expire between long requests that follow each other', () => {
  const { stored, clock, send, pass, finish, run } = openFilled()
  run('a', 'SET brief v PX 10')
  for (let count = 0; count < 2; count++) send('a', ['ZRANGE z 0 -1'])
  pass()
  clock.ms += 1000
  finish()
  expect(stored.rows).toEqual(rowsAfter())
})

test('two long requests run at once', () => {
  const { replies, longInputs, send, pass, finish } = openExecutor(small)
  const ids = ['a', 'b', 'c'].map(appId => send(appId, [`ZADD z ${members}`]))
  pass({ apps: new Map(Object.entries({ a: '1', b: '1', c: '1' })) })
  expect(longInputs).toHaveLength(2)
  finish()
  expect(ids.map(id => replies.get(id))).toEqual(ids.map(() => [':40\r\n']))
})

test('it trips watches and wakes waiters, and may itself watch or wait', () => {
  const { replies, post, send, finish, run } = openFilled()
  const session = send('a', ['WATCH copy', [pop]])
  const waiter = send('a', ['BZMPOP 0 1 copy MIN COUNT 30'])
  send('a', ['COPY z copy'])
  post({ type: 'leave', session: send('a', ['BZPOPMIN copy 0']) })
  const [tripped, again] = [send('a', [[pop]], 1, session), send('a', [[pop]], 1, session)]
  finish()
  expect([replies.get(session), replies.get(tripped)]).toEqual([['+OK\r\n'], ['*-1\r\n']])
  for (const id of [waiter, again]) expect(replies.get(id)?.[0]).toContain('m29')
  expect(run('a', 'ZCARD copy')).toEqual([':10\r\n'])

  const manyKeys = send('a', [`BLPOP ${members} 0`])
  run('a', 'RPUSH m39 job')
  expect(replies.get(manyKeys)?.[0]).toContain('job')
})

test('a committed slice that cannot be read stops only its app', () => {
  const { stored, replies, send, pass } = openFilled()
  for (const id = send('a', [pop]); !replies.has(id);) pass()
  stored.get = key => {
    if (key.startsWith('\x01w\0')) throw new TypeError('injected')
    return stored.rows.get(key)
  }
  const { run, faults } = openExecutor({ stored })
  expect([run('a', 'ZCARD z'), run('b', 'INCR n'), faults]).toEqual([
    [expect.stringMatching(/^-ERR/)],
    [':1\r\n'],
    [['Redis command', 'a']],
  ])
})

test.each([
  [
    'far beyond the quota',
    { limits: { ...limits, appBytes: 2 * mib } },
    99 * mib,
    /^-OOM .*maxmemory/,
  ],
  ['when the disk fills', {}, -1, /^-OOM .*disk is full/],
  ['without room to apply it', {}, 10 * mib, /^-OOM .*disk is full/],
])('a large write is refused %s', (_, options, spareBytes, error) => {
  const { stored, replies, send, pass, run } = openExecutor(options)
  run('a', setPage)
  const keys = [...stored.rows.keys()]
  const id = send('a', [copyPages])
  pass()
  while (pass({ spareBytes }));
  expect([replies.get(id), [...stored.rows.keys()]]).toEqual([[expect.stringMatching(error)], keys])
})

test.each([
  ['cgroup', '1:memory:/fnd', 'limit_in_bytes', 'usage_in_bytes', 'total_active_file'],
  ['cgroup2', '0::/fnd', 'max', 'current', 'inactive_file'],
])('a few large rows are refused near the memory limit of a %s', (type, own, max, used, cache) => {
  const files: Record<string, string> = {
    '/proc/self/mountinfo': `31 22 0:28 / /groups rw - ${type} ${type} rw,memory`,
    '/proc/self/cgroup': own,
    [`/groups/memory.${max}`]: String(256 * mib),
    [`/groups/memory.${used}`]: String(250 * mib),
  }
  const stored = new RedisMedium()
  const checkpoint = newCheckpoint(stored, new Int32Array(1), path => files[path] ?? '')
  const { run } = openExecutor({ stored, checkpoint })
  run('a', setPage)
  expect(run('a', copyPages)?.[0]).toContain('short of memory')
  files['/groups/memory.stat'] = `shmem 0\n${cache} ${100 * mib}`
  expect(run('a', copyPages)).toEqual([`*7\r\n${':1\r\n'.repeat(7)}`])
})

test('on a full disk a large committed change waits, and a small one completes', () => {
  const first = openExecutor()
  first.run('a', setPage)
  first.run('b', `ZADD z ${members}`)
  for (const id = first.send('a', [copyPages]); !first.replies.has(id);) first.pass()
  const { replies, send, pass, run } = openExecutor({ ...small, stored: first.stored })
  send('b', [pop])
  const [own, other] = [send('a', ['DBSIZE']), send('b', ['ZCARD z'])]
  while (pass({ spareBytes: -1 }));
  expect(replies.get(own)?.[0]).toContain('disk is full')
  expect([replies.get(other), run('a', 'DBSIZE')]).toEqual([[':10\r\n'], [':8\r\n']])
})

test('long requests that follow each other do not fill the quota with discarded rows', () => {
  const { stored, replies, send, finish, run } = openExecutor({ trialWork: small.trialWork })
  run('a', `SADD s ${Array.from({ length: 1000 }, (_, at) => at).join(' ')}`)
  const ids = Array.from({ length: 5 }, () => send('a', ['SUNIONSTORE copy s']))
  finish()
  expect(ids.map(id => replies.get(id))).toEqual(ids.map(() => [':1000\r\n']))
  // The set, its copy, and what is left of the copy before that.
  expect(stored.rows.size).toBeLessThan(3000)
})

test('an app has one thread at most, also after a request was cancelled', () => {
  const { replies, longInputs, post, send, pass, finish } = openFilled()
  send('a', [pop], 2)
  pass()
  post({ type: 'end' }, 2)
  const again = send('a', [pop])
  pass({ longResults: [] })
  send('b', [`ZADD z ${members}`])
  pass({ longResults: [] })
  expect(longInputs.map(({ appId }) => appId)).toEqual(['a', 'b'])
  finish()
  expect(replies.get(again)?.[0]).toContain('m29')
})

test('a committed slice that is missing stops its app until a flush', () => {
  const { stored, replies, send, pass } = openFilled()
  for (const id = send('a', [pop]); !replies.has(id);) pass()
  const last = [...stored.keys('\x01w', '\x01x', false)].at(-1)
  stored.replace(new Map([...stored.rows].filter(([key]) => key !== last)))
  const next = openExecutor({ stored })
  expect(next.run('a', 'ZCARD z')?.[0]).toMatch(/^-ERR Stored data is damaged.*fnd redis flush/)
  next.pass({ apps: new Map([['a', '2']]) })
  expect(next.run('a', 'ZCARD z')).toEqual([':0\r\n'])
})

test('a waiter gets what was committed before its deadline', () => {
  const { clock, replies, send, pass } = openFilled({ ...small, passBytes: 1 })
  const waiter = send('a', ['BZPOPMIN copy 1'])
  for (const id = send('a', ['COPY z copy']); !replies.has(id);) pass()
  while (pass()) clock.ms += 1000
  expect(replies.get(waiter)?.[0]).toContain('m0')
})

test('a waiter times out although its key changes in every pass', () => {
  const { clock, replies, send, pass } = openExecutor({ passBytes: 1 })
  const waiter = send('a', ['BLPOP list 1'])
  for (; clock.ms < 4000; clock.ms += 1000) {
    send('a', [['RPUSH list job', 'LPOP list']])
    pass()
  }
  expect(replies.get(waiter)).toEqual(['*-1\r\n'])
})
