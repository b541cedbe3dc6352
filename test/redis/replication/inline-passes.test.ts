/** Passes on the event loop must be indistinguishable from those of the executor. */
import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { trialWork } from '../../../src/redis/data/work.ts'
import { Epoch, type EpochDeps } from '../../../src/redis/replication/epoch.ts'
import { Executor } from '../../../src/redis/replication/executor.ts'
import { encodeOperation, readAnswer } from '../../../src/redis/replication/messages.ts'
import { Reader } from '../../../src/store/redis/codec.ts'
import type { RedisDb } from '../../../src/store/redis/db.ts'
import { decodeRedisEntry, forEachEffect, noBatch } from '../../../src/store/redis/entry.ts'
import { seeded } from '../../seed.ts'
import { RedisMedium } from '../../sim/redis-medium.ts'
import { limits } from './executor.ts'

/** An epoch with its executor, whose rows never reach a disk. Long requests never end. */
function openLeader({ allowsInline = true, appBytes = limits.appBytes } = {}) {
  const world = { wallMs: 1000, spareBytes: 2 ** 30, executorPasses: 0 }
  const rows = new Map<string, string | undefined>()
  const apps = new Map(Object.entries({ a: '1', b: '1' }))
  const position = { index: 1, epoch: 1, leader: 1, sequence: 0, nowMs: 0, hash: 0n }
  const tasks: (() => void)[] = []
  const soon = (run: () => void) => void tasks.push(run)
  const answers = new Map<number, ReturnType<typeof readAnswer>>()
  const receive = (bytes: string) => {
    for (const reader = new Reader(bytes); reader.hasMore;) {
      const answer = readAnswer(reader)
      answers.set(answer.id, answer)
    }
  }
  const apply: EpochDeps['member']['propose'] = (bytes, done) => {
    const entry = decodeRedisEntry(bytes)
    if (entry.type !== 'pass') throw new Error('an epoch proposes only passes')
    expect(entry.sequence).toBe(++position.sequence)
    forEachEffect(entry.effects, (key, value) => rows.set(key, value))
    for (const [, parcel] of entry.parcels) receive(parcel)
    done(undefined, { index: ++position.index, result: true })
  }
  const common = { wallMs: () => world.wallMs, onFault: reportError }
  const startThread: EpochDeps['startThread'] = (start, events) => {
    const zero = () => 0
    const ports = { monotonicMs: zero, random: zero, countSubscribers: zero, onRun: zero }
    const executor = new Executor(start, { ...common, ...ports, stored: new RedisMedium() })
    return {
      adopt: changes => executor.adopt(structuredClone(changes)),
      post: input => {
        world.executorPasses += 1
        const output = executor.pass(input)
        soon(() => events.output({ ...output, isIdle: allowsInline && output.isIdle }))
      },
      runLong: () => {},
      stop: () => noBatch,
    }
  }
  const db = {
    position,
    durablePosition: { ...position },
    isAttached: true,
    get: key => rows.get(key),
    unwrittenEffects: () => '',
  } as RedisDb
  const deps: EpochDeps = {
    ...common,
    db,
    startThread,
    member: {
      read: done => soon(() => done(true)),
      propose: (bytes, done) => soon(() => apply(bytes, done)),
    },
    scheduler: { monotonicMs: () => 0, soon, after: () => () => {} },
    limits: { ...limits, appBytes },
    passBytes: 512 * 1024,
    trialWork: { ...trialWork, writtenRows: 500 },
    apps: () => apps,
    publish: () => {},
    spareBytes: () => world.spareBytes,
  }
  const epoch = new Epoch(deps, () => {})
  const hello = { epoch: 1, stream: 1, isFence: false }
  const channel = epoch.open(hello, { send: receive, close: () => {} })
  const lastIds = new Map<number, number>()
  let lastId = 0
  /** A line in an array is a transaction. Returns a function that gives the reply. */
  const send = (line: string | [string], { appId = 'a', session = 1 } = {}) => {
    const [id, before] = [++lastId, lastIds.get(session) ?? 0]
    lastIds.set(session, id)
    const command = String(line).split(' ')
    const requests = [typeof line === 'string' ? { command } : { transaction: [command] }]
    const link = { previous: answers.has(before) ? 0 : before, oldest: 0 }
    const wasWatching = answers.get(before)?.isWatching === true
    const batch = { id, session, appId, requests, link, wasWatching, waitedMs: 0 }
    channel?.send(encodeOperation({ type: 'batch', protocol: 2, ...batch }))
    return () => answers.get(id)?.replies.join('').trim()
  }
  const run = (...args: Parameters<typeof send>) => {
    const reply = send(...args)
    while (tasks.length > 0) tasks.shift()?.()
    return reply()
  }
  run('SET first 1')
  world.executorPasses = 0
  return { world, rows, apps, epoch, send, run }
}

test('small writes do not reach the executor, which later sees them', () => {
  const { world, run } = openLeader()
  const replies = ['SET k v', 'INCR first', 'HSET h f v', 'PEXPIRE h 50'].map(line => run(line))
  expect(replies).toEqual(['+OK', ':2', ':1', ':1'])
  expect(world.executorPasses).toBe(0)
  expect([run('DBSIZE'), run('PTTL h')]).toEqual([':3', ':50'])
})

test('they trip a watch, whether that of their own session or of another', () => {
  for (const session of [1, 2]) {
    const { run } = openLeader()
    run('WATCH first')
    run('INCR first', { session })
    expect(run(['SET first 0'])).toBe('*-1')
  }
})

test('a batch that follows an inline one before its commit runs, and sees it', () => {
  const { world, send, run } = openLeader()
  send('INCR first')
  expect(run('INCR first')).toBe(':3')
  expect(world.executorPasses).toBe(1)
})

test('they wait for a long request of their app', () => {
  const { run } = openLeader()
  run(`SADD large ${Array.from({ length: 1000 }, (_, at) => `m${at}`).join(' ')}`)
  expect(run('INCR first', { session: 2 })).toBeUndefined()
})

test('the executor deletes large values, since it must read them', () => {
  const { world, run } = openLeader()
  run(`SET large ${'x'.repeat(100_000)}`)
  expect([run('DEL large'), world.executorPasses]).toEqual([':1', 2])
})

test('a blocked reader learns at once that its stream is gone', () => {
  const { send, run } = openLeader()
  run('XGROUP CREATE s g $ MKSTREAM')
  const reply = send('XREADGROUP GROUP g c BLOCK 0 STREAMS s >', { session: 2 })
  run('PING')
  run('DEL s')
  expect(reply()).toStartWith('-')
})

test('a full disk refuses them', () => {
  const { world, run } = openLeader()
  world.spareBytes = -1
  expect(run('SET k v')).toContain("the leader's disk is full")
})

test('a flush of the app discards them', () => {
  const { apps, epoch, run } = openLeader()
  run('INCR first')
  apps.set('a', '2')
  epoch.appsChanged()
  expect([run('INCR first'), run('INCR first')]).toEqual([':1', ':2'])
})

test("the executor's time is not before theirs when the wall clock goes back", () => {
  const { world, run } = openLeader()
  world.wallMs = 9000
  run('SET k v PX 100')
  world.wallMs = 2000
  expect(run('PTTL k')).toBe(':100')
})

test('random commands give the same replies, rows and counters as the executor', async () => {
  const members = Array.from({ length: 200 }, (_, at) => `m${at}`).join(' ')
  const lines = `SET K 1,SET K v PX 5,SETNX K 2,SET K ${'x'.repeat(3000)},SET K 3 GET,MSET K 1 z 2,
    INCR K,DEL K,PEXPIRE K 5,PERSIST K,HSET K f 1,HINCRBY K g 2,HDEL K f g,SADD K m1,SREM K m1,
    SET K,SADD K ${members},
    RPUSH K a,GET K,PTTL K,WATCH K,UNWATCH,DBSIZE,INFO,FLUSHALL`.split(/,\s*/)
  const step = fc.record({
    line: fc.constantFrom(...lines),
    key: fc.constantFrom('x', 'y', 'z'),
    session: fc.nat(3),
    isTransaction: fc.nat(7).map(value => value === 3),
    passedMs: fc.nat(3),
  })
  const sizes = fc.constantFrom(5000, limits.appBytes)
  let sparedPasses = 0
  const property = fc.property(fc.array(step, { minLength: 60 }), sizes, (steps, appBytes) => {
    const [mixed, plain] = [true, false].map(allowsInline => {
      const { world, rows, run } = openLeader({ allowsInline, appBytes })
      const replies = steps.map(({ line, key, session, isTransaction, passedMs }) => {
        world.wallMs += passedMs
        const command = line.replace(' K', ` ${key}`)
        return run(isTransaction ? [command] : command, { session, appId: session ? 'a' : 'b' })
      })
      sparedPasses += allowsInline ? -world.executorPasses : world.executorPasses
      return { replies, rows }
    })
    expect(mixed).toEqual(plain)
  })
  await fc.assert(property, seeded(20))
  expect(sparedPasses).toBeGreaterThan(100)
})
