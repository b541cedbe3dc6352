import { expect, test } from 'bun:test'
import pino from 'pino'
import { PeerWatch } from '../../src/cluster/link/peer-watch.ts'
import type { PeerState } from '../../src/cluster/link/types.ts'
import { RaftLogger } from '../../src/cluster/raft-logger.ts'

function makeLog() {
  const lines: Record<string, unknown>[] = []
  const stream = { write: (line: string) => void lines.push(JSON.parse(line)) }
  const log = pino(
    { base: null, timestamp: false, formatters: { level: level => ({ level }) } },
    stream,
  )
  const time = { ms: 0 }
  const clock = { nowMs: () => time.ms, monotonicMs: () => time.ms }
  return { lines, log, clock, time, taken: () => lines.splice(0) }
}

function makeRaftLog() {
  const parts = makeLog()
  return { ...parts, raft: new RaftLogger({ ...parts, heartbeatGapMs: 130 }) }
}

test('each change of leader is logged once', () => {
  const { raft, taken } = makeRaftLog()
  raft.leaderChanged('follower', 0, 0)
  expect(taken()).toEqual([])
  raft.leaderChanged('follower', 2, 1)
  raft.leaderChanged('follower', 2, 1)
  raft.leaderChanged('pre-candidate', 0, 1)
  raft.leaderChanged('candidate', 0, 2)
  raft.leaderChanged('leader', 1, 2)
  raft.leaderChanged('leader', 1, 2)
  raft.leaderChanged('follower', 3, 4)
  expect(taken()).toEqual([
    { level: 'info', term: 1, leader: 2, msg: 'following a new leader' },
    { level: 'warn', term: 1, leader: 2, msg: 'lost the leader' },
    { level: 'info', term: 2, msg: 'became leader' },
    { level: 'warn', term: 4, leader: 3, msg: 'stepped down as leader' },
  ])
})

test('repeated events are logged every ten seconds, with the worst and a count', () => {
  const { raft, time, taken } = makeRaftLog()
  raft.fsync(99)
  expect(taken()).toEqual([])
  raft.fsync(150.4)
  for (let at = 0; at < 5; at += 1) raft.fsync(200 + at)
  const msg = 'slow disk: Raft log fsync took too long'
  expect(taken()).toEqual([{ level: 'warn', ms: 150, msg }])
  time.ms = 10_000
  raft.fsync(101)
  expect(taken()).toEqual([{ level: 'warn', ms: 204, suppressed: 5, msg }])
})

test('each kind of problem is logged, and normal operation is not', () => {
  const { raft, taken } = makeRaftLog()
  raft.applied(3, 10)
  raft.heartbeatGap(60)
  raft.stall(20)
  raft.proposed()
  raft.proposal()
  expect(taken()).toEqual([])
  raft.applied(3, 500)
  raft.heartbeatGap(200)
  raft.leaderChanged('leader', 1, 1)
  raft.heartbeatGap(300)
  raft.stall(400)
  raft.electionTimeout(7)
  raft.diskFull()
  expect(taken().map(({ level, ms, msg }) => [level, ms, msg])).toEqual([
    ['warn', 500, 'applying committed entries is slow'],
    ['warn', 200, 'heartbeats from the leader arrived late'],
    ['info', undefined, 'became leader'],
    ['warn', 300, 'heartbeats sent late; this node or its disk is overloaded'],
    ['warn', 400, 'event loop stalled; the machine is overloaded'],
    ['warn', undefined, 'election timeout; starting an election'],
    ['error', undefined, 'disk full in the data directory; changes are refused'],
  ])
})

test('snapshots are logged with their size', () => {
  const { raft, taken } = makeRaftLog()
  raft.snapshot('built', 0, 1000, 20.2)
  raft.snapshot('sent', 2, 1000, 30)
  raft.snapshot('send-failed', 3, 0, 0)
  raft.snapshot('installed', 0, 0, 5)
  raft.snapshot('install-failed', 0, 0, 5)
  expect(taken()).toMatchObject([
    { level: 'info', bytes: 1000, ms: 20, msg: 'built a snapshot' },
    { level: 'info', node: 2, bytes: 1000, msg: 'sent a snapshot' },
    { level: 'warn', node: 3, msg: 'snapshot transfer failed; retrying' },
    { level: 'info', msg: 'installed a snapshot' },
    { level: 'error', msg: 'snapshot installation failed' },
  ])
})

test('connects and disconnects are logged, and each round-trip time once', () => {
  const { log, taken } = makeLog()
  const rtts: [number, number][] = []
  const forgotten: number[] = []
  let states: (PeerState & { problem?: string })[] = []
  const watch = new PeerWatch({
    states: () => states,
    log,
    rtt: (peer, ms) => void rtts.push([peer, ms]),
    forget: peer => void forgotten.push(peer),
  })
  const state = (isConnected: boolean, rttMs?: number) =>
    ({ id: 2, address: 'b:1', isConnected, rttMs, lastReceivedMs: 0, skewMs: 0 }) as const
  for (const [isConnected, rttMs] of [
    [false, undefined],
    [true, undefined],
    [true, 1.5],
    [true, 1.5],
    [true, 2.5],
  ] as const) {
    states = [state(isConnected, rttMs)]
    watch.poll()
  }
  states = [{ ...state(false, 2.5), problem: 'it stopped responding' }]
  watch.poll()
  states = []
  watch.poll()
  expect(rtts).toEqual([
    [2, 1.5],
    [2, 2.5],
  ])
  expect(forgotten).toEqual([2])
  expect(taken()).toEqual([
    { level: 'info', node: 2, address: 'b:1', msg: 'connected to peer' },
    {
      level: 'warn',
      node: 2,
      address: 'b:1',
      why: 'it stopped responding',
      msg: 'lost connection to peer',
    },
  ])
})
