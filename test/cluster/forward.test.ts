import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { FndError } from '../../src/base/errors.ts'
import { systemClock } from '../../src/base/time/clock.ts'
import { type ForwardDeps, Forwarder, restampCommand } from '../../src/cluster/forward.ts'
import { ReadConsistency } from '../../src/cluster/read-consistency.ts'
import { codeOf } from '../failures.ts'
import { seeded } from '../seed.ts'
import { allCommands } from '../store/sample.ts'
import { until } from '../until.ts'
import { World } from './members/members-world.ts'

const command = { type: 'app.update', id: 'a', atMs: 5, patch: { config: { atMs: '1' } } } as const

test("a change sent to a follower is made by the leader, with the leader's time", async () => {
  await using world = new World()
  world.add(1)
  world.add(2)
  expect(await world.node(2).forwarder.propose(command)).toEqual({ ok: true, object: null })
  expect(world.commands).toEqual([{ by: 1, command: { ...command, atMs: 1_000_001 } }])
  await world.node(1).forwarder.propose(command)
  expect(world.commands[1]).toEqual({ by: 1, command })
})

test('only the timestamps of the command and its object are set', () => {
  const app = {
    id: 'a',
    name: 'a',
    config: { atMs: 'x' },
    annotations: {},
    syslogUrl: '',
    shape: '',
    createdMs: 1,
    updatedMs: 2,
  }
  expect(restampCommand({ type: 'app.create', app }, 9)).toEqual({
    type: 'app.create',
    app: { ...app, createdMs: 9, updatedMs: 9 },
  })
  expect(restampCommand({ type: 'app.delete', id: 'a' }, 9)).toEqual({
    type: 'app.delete',
    id: 'a',
  })
  expect(restampCommand(command, 9)).toEqual({ ...command, atMs: 9 })
  const upload = { type: 'bundle.upload', app: 'shop', hash: 'h', atMs: 1 } as const
  expect(restampCommand(upload, 9)).toEqual({ ...upload, atMs: 9 })
})

const stamps = ['atMs', 'createdMs', 'updatedMs']

/** Returns the timestamps of the command and of the objects in it. */
function stampsOf(command: object): unknown[] {
  const carried = Object.entries(command).filter(([key]) => key !== 'patch')
  const objects = [command, ...carried.map(([, value]) => value)]
  return objects.flatMap(one =>
    typeof one !== 'object' ? [] : stamps.filter(key => key in one).map(key => one[key]),
  )
}

test('stamping a command of any kind changes nothing but its timestamps', async () => {
  const anything = fc.jsonValue({ maxDepth: 3 })
  const property = fc.property(fc.constantFrom(...allCommands), anything, (known, more) => {
    const sent = { ...known, more, list: [more, { atMs: 1 }] }
    const stamped = restampCommand(sent, 77) as typeof sent
    const { more: _more, list, ...own } = stamped
    const times = stampsOf(own)
    expect(times.every(time => time === 77)).toBe(true)
    expect(times.length).toBe(stampsOf(known).length)
    const untimed = (value: object) =>
      JSON.stringify(value, (key, each) => (stamps.includes(key) ? undefined : each))
    expect(untimed(stamped)).toBe(untimed(sent))
    expect(list).toEqual(sent.list)
  })
  await fc.assert(property, seeded())
})

const quiet = {
  lead: 2,
  appliedIndex: 7,
  propose: () => Promise.reject(new FndError('no-leader')),
  sendCommitIndex: () => undefined,
  onChange: () => () => undefined,
}

function forwarderOf(parts: Partial<ForwardDeps>): Forwarder {
  return new Forwarder({
    nodeId: 1,
    member: quiet,
    peers: { call: () => Promise.reject(new FndError('peer-unreachable')) },
    clock: { ...systemClock, nowMs: () => 0 },
    electionTimeoutMs: 50,
    whyLeaderless: () => new FndError('no-leader'),
    ...parts,
  })
}

test('errors say whether a retry is safe', async () => {
  expect(await codeOf(forwarderOf({}).propose(command))).toBe('no-leader')
  const failing = (code: 'peer-outcome-unknown' | 'app-not-found' | 'write-overload') => ({
    peers: { call: () => Promise.reject(new FndError(code)) },
  })
  expect(await codeOf(forwarderOf(failing('peer-outcome-unknown')).propose(command))).toBe(
    'outcome-unknown',
  )
  expect(await codeOf(forwarderOf(failing('write-overload')).propose(command))).toBe(
    'write-overload',
  )
})

test('a change waits for an election, but not for a lost quorum', async () => {
  const listeners = new Set<() => void>()
  const member = {
    ...quiet,
    lead: 0,
    onChange: (listener: () => void) => {
      listeners.add(listener)
      return () => void listeners.delete(listener)
    },
  }
  const response = new TextEncoder().encode('{"ok":true,"object":null}')
  const peers = { call: async () => ({ head: { index: 3 }, body: response }) }
  const forwarder = forwarderOf({ member, peers, electionTimeoutMs: 60_000 })
  const proposed = forwarder.propose(command)
  await until(() => listeners.size === 1)
  member.lead = 2
  for (const listener of [...listeners]) listener()
  expect(await proposed).toEqual({ ok: true, object: null })
  expect(listeners.size).toBe(0)

  const late = forwarderOf({ member: { ...quiet, lead: 0 }, electionTimeoutMs: 5 })
  expect(await codeOf(late.propose(command))).toBe('no-leader')
  const whyLeaderless = () => new FndError('no-quorum')
  const lost = forwarderOf({ member: { ...quiet, lead: 0 }, whyLeaderless })
  expect(await codeOf(lost.propose(command))).toBe('no-quorum')
})

test('a non-leader does not forward a change a second time', async () => {
  const call = forwarderOf({}).calls.propose
  const body = new TextEncoder().encode(JSON.stringify(command))
  expect(
    await codeOf(call?.({ from: 3, method: 'propose', head: {} }, body) ?? Promise.resolve()),
  ).toBe('no-leader')
})

test('an invalid command is refused before it is logged', async () => {
  const call = forwarderOf({ nodeId: 2 }).calls.propose
  const version = { type: 'cluster.version', version: 99 }
  const wrong = ['', '{', 'null', '[]', '{"type":"app.create"}', JSON.stringify(version)]
  for (const text of wrong) {
    const body = new TextEncoder().encode(text)
    const response = call?.({ from: 3, method: 'propose', head: {} }, body) ?? Promise.resolve()
    expect([text, await codeOf(response)]).toEqual([text, 'invalid-field'])
  }
})

test('a linearizable read is retried until it is confirmed or quorum is lost', async () => {
  let requestCount = 0
  const member = {
    appliedIndex: 7,
    onChange: () => () => undefined,
    read: (done: (isConfirmed: boolean) => void) => {
      requestCount += 1
      // The first request is lost, and a deposed leader refuses the second.
      if (requestCount > 1) done(requestCount > 2)
    },
  }
  const parts = { member, electionTimeoutMs: 20, whyLeaderless: () => new FndError('no-leader') }
  await new ReadConsistency({ ...parts, clock: systemClock }).linearize()
  expect(requestCount).toBe(3)
  const never = { ...member, read: (done: (isConfirmed: boolean) => void) => done(false) }
  const whyLeaderless = () => new FndError('no-quorum')
  expect(
    await codeOf(
      new ReadConsistency({
        clock: systemClock,
        ...parts,
        member: never,
        whyLeaderless,
      }).linearize(),
    ),
  ).toBe('no-quorum')
})

test('a read with a minimum index waits for that index', async () => {
  await using world = new World()
  world.add(1)
  const member = {
    get appliedIndex() {
      return world.index
    },
    onChange: (listener: () => void) => {
      waiting.add(listener)
      return () => void waiting.delete(listener)
    },
    read: () => undefined,
  }
  const waiting = new Set<() => void>()
  const readBarrier = new ReadConsistency({
    clock: systemClock,
    member,
    electionTimeoutMs: 100,
    whyLeaderless: () => new FndError('no-leader'),
  })
  await readBarrier.atLeast(world.index)
  const later = readBarrier.atLeast(world.index + 2)
  world.index += 2
  for (const listener of [...waiting]) listener()
  await later
  expect(waiting.size).toBe(0)
  expect(await codeOf(readBarrier.atLeast(Number.MAX_SAFE_INTEGER))).toBe('not-fresh')
  expect(waiting.size).toBe(0)
})
