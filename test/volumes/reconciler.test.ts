/** The timing of snapshots and failovers, on a fake clock. */
import { afterEach, beforeEach, expect, jest, test } from 'bun:test'
import { pino } from 'pino'
import { systemClock } from '../../src/base/time/clock.ts'
import { sleep } from '../../src/base/time/wait.ts'
import { changedVolume, type Volume, type VolumeChange } from '../../src/model/volumes/volume.ts'
import type { Contact } from '../../src/volumes/decide.ts'
import type { CaptureOptions } from '../../src/volumes/deps.ts'
import { VolumeReconciler } from '../../src/volumes/reconciler.ts'
import { collectFaults } from '../faults.ts'

beforeEach(() => void jest.useFakeTimers())
afterEach(() => void jest.useRealTimers())

async function pass(seconds: number): Promise<void> {
  for (let step = 0; step < 4 * seconds; step++) {
    jest.advanceTimersByTime(250)
    for (let turn = 0; turn < 50; turn++) await undefined
  }
}

function aVolume(name: string, home: number, atMs = Date.now()): Volume {
  const sizes = { sizes: {}, copiedBytes: 0, pauseMs: 0 }
  const last = { number: 1, atMs, reason: 'manual', root: 'old', ...sizes } as const
  const state = { revision: 1, epoch: 1, savedEpochs: [], phase: 'open', lease: 'on' } as const
  return { id: name, name, home, last, ...state }
}

/** Node 1, the leader of three. Snapshots of the volumes named `slow` never end. */
function openLeader(volumes: Volume[]) {
  const world = { connected: [2, 3], contactOf2: 'lost' as Contact, transfers: [] as number[] }
  const files = { changedMs: Infinity, pauseMs: 0, snapshots: 0 }
  const listeners: (() => void)[] = []
  const state = {
    volumes: () => volumes,
    nodes: () => [1, 2, 3].map(id => ({ id, name: `n${id}`, state: 'active' })),
    volumeSnapshots: () => [],
    clusterVersion: () => 8,
    async propose({ id, change }: { id: string; change: VolumeChange }) {
      volumes = volumes.map(one => (one.id === id && changedVolume(one, change)) || one)
      for (const listener of listeners) listener()
      return { ok: true }
    },
  }
  const member = {
    lead: 1,
    status: () => ({ confState: { voters: [1, 2, 3] } }),
    transfer: (to: number) => world.transfers.push(to),
  }
  const cluster = {
    nodeId: 1,
    clock: { ...systemClock, monotonicMs: Date.now, soon: queueMicrotask },
    state,
    store: { state, member, onTable: (_: string, run: () => void) => listeners.push(run) },
    handlers: { register: () => undefined },
    readBarrier: { confirmedMs: Number.MAX_SAFE_INTEGER },
    peers: {
      states: () => world.connected.map(id => ({ id, isConnected: true })),
      call: async (_: number, method: string) => ({
        head: method === 'volume.stage' ? true : world.contactOf2,
      }),
    },
  }
  const disk = {
    has: () => true,
    changedAgoMs: async () => Math.max(0, Date.now() - files.changedMs),
    async capture({ name }: Volume, { frozen }: CaptureOptions) {
      if (name.startsWith('slow')) await Promise.withResolvers().promise
      if (files.pauseMs > 0) await frozen(() => sleep(cluster.clock, files.pauseMs))
      files.snapshots += 1
      return { root: 'new', packs: {}, sizes: { data: 2 ** 33 } }
    },
  }
  const users = {
    versionsOf: () => new Map(),
    settingsOf: () => ({ limitBytes: 1, failsOver: true }),
    fittingNodes: async () => undefined,
    evict: async () => undefined,
    onGateChange: () => undefined,
  }
  const log = pino({ level: 'silent' })
  const control = new VolumeReconciler({ cluster, disk, users, log } as never)
  return Object.assign(control, { world, files })
}

test('slow volumes do not hold up the snapshot of another, and become overdue', async () => {
  const names = ['slow1', 'slow2', 'slow3', 'slow4', 'quick']
  using node = openLeader(names.map(name => aVolume(name, 1)))
  const overdue = () => names.filter(name => node.homes.get(name)?.snapshots.isOverdue)
  await pass(70)
  expect(node.view.get('quick')?.last?.root).toBe('new')
  expect(overdue()).toEqual([])
  await pass(120)
  expect(overdue()).toEqual(names.slice(0, 4))
})

test('a start of fnd does not put off a snapshot that is due', async () => {
  using node = openLeader([aVolume('old', 1, Date.now() - 100_000), aVolume('recent', 1)])
  await pass(15)
  expect(['old', 'recent'].map(name => node.view.get(name)?.last?.root)).toEqual(['new', 'old'])
})

test('after long pauses, a snapshot is overdue once a write has waited two minutes', async () => {
  using node = openLeader([aVolume('a/f', 1)])
  await pass(1)
  const home = node.homes.get('a/f')
  const writer = { released: Promise.withResolvers().promise, freeze: async () => undefined }
  await home?.gate.pass('f', 0)(async () => ({ ...writer, stop: async () => undefined }) as never)
  Object.assign(node.files, { pauseMs: 5000, changedMs: Date.now() })
  void home?.snapshot('manual')
  await pass(300)
  expect(node.files.snapshots).toBe(2)
  expect(home?.snapshots.isOverdue).toBe(false)
  node.files.changedMs = Date.now()
  await pass(50)
  expect(home?.snapshots.isOverdue).toBe(false)
  await pass(71)
  expect([home?.snapshots.isOverdue, node.files.snapshots]).toEqual([true, 2])
  expect(home?.snapshots.restMs).toBeWithin(200_000, 300_000)
  await pass(260)
  expect([home?.snapshots.isOverdue, node.files.snapshots]).toEqual([false, 3])
})

test('nothing is at risk while nothing has mounted the volume', async () => {
  using node = openLeader([aVolume('a/f', 1)])
  await pass(600)
  const home = node.homes.get('a/f')
  if (home !== undefined) home.gate.wasUsed = true
  expect(home?.snapshots.atRiskMs).toBeLessThan(2000)
})

test('a home that another voter reaches stays, and that voter is asked to lead', async () => {
  using node = openLeader([aVolume('a/f', 3)])
  await pass(1)
  Object.assign(node.world, { connected: [2], contactOf2: 'connected' })
  await pass(60)
  expect(node.view.get('a/f')).toMatchObject({ home: 3, phase: 'open' })
  expect(node.world.transfers).toEqual([2])
  node.world.contactOf2 = 'lost'
  await pass(20)
  expect(node.view.get('a/f')).toMatchObject({ home: 1, losses: [{ node: 3 }] })
})

test('after a start, a home that has not been seen yet gets ten minutes', async () => {
  using node = openLeader([aVolume('a/f', 3)])
  node.world.connected = [2]
  await pass(590)
  expect(node.view.get('a/f')).toMatchObject({ home: 3, phase: 'open' })
  await pass(30)
  expect(node.view.get('a/f')?.home).toBe(1)
})

test('a gate that opens during a handover fails it, and the next try hands over', async () => {
  using faults = collectFaults()
  using node = openLeader([aVolume('a/f', 1)])
  await pass(1)
  node.files.pauseMs = 2000
  await node.view.change(aVolume('a/f', 1), { do: 'move', to: 2 })
  for (let step = 0; step < 100 && node.view.get('a/f')?.phase !== 'closing'; step++)
    await pass(0.25)
  await pass(1)
  node.homes.get('a/f')?.gate.open('f', 'opened by a bug')
  await pass(1.5)
  expect(faults.all).toMatchObject([{ message: expect.stringContaining('the gate stays closed') }])
  expect(node.view.get('a/f')).toMatchObject({ home: 1, epoch: 1, savedEpochs: [] })
  await pass(5)
  expect(node.view.get('a/f')).toMatchObject({ home: 2, epoch: 2, savedEpochs: [1] })
})
