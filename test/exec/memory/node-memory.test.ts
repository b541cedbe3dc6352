/** When an overcommitted node reads and ends its processes, in simulated time. */
import { expect, test } from 'bun:test'
import type { ActiveCall, RunningInstance } from '../../../src/exec/calls/active-call.ts'
import { NodeMemory, watchfulMs } from '../../../src/exec/memory/node-memory.ts'
import { Pool } from '../../../src/exec/pool/pool.ts'
import { specOf } from '../../contract/driver.ts'
import { SimulatedNode } from './simulated-node.ts'

const mib = 2 ** 20
const totalMb = 1000
const limits = { startsMax: 1, cpus: 1, waitingPerFnMax: 1, waitingMax: 1, waitMs: 1 }

function startWorkers(hasTotal: boolean) {
  const node = { nowMs: 0, reads: 0, usedMb: Array<number>(10).fill(50), ended: [] as number[] }
  const memory = new NodeMemory({
    pool: new Pool<ActiveCall>({ ...limits, memoryMbMax: totalMb }),
    totalMbMax: totalMb,
    specs: new Map(),
    instances: () => [],
    hurryStops() {},
    interrupt() {},
    wake() {},
    changePool: change => change(node.nowMs),
    nowMs: () => node.nowMs,
    onEnded: undefined,
  })
  const spec = { ...specOf('image'), memoryMb: 900 }
  for (const at of node.usedMb.keys()) {
    const measured = memory.reserve(spec, 'worker')?.measure(spec)
    measured?.onSpawn?.({
      released: new Promise(() => {}),
      totalBytes: () => (hasTotal ? node.usedMb.reduce((sum, mb) => sum + mb) * mib : 0),
      heldBytes() {
        node.reads += 1
        return (node.usedMb[at] ?? 0) * mib
      },
      endForNode: () => void node.ended.push(at),
    })
  }
  const rest = (ms: number): void => {
    node.reads = 0
    for (let left = ms; left > 0; left -= watchfulMs) {
      node.nowMs += watchfulMs
      memory.sweep(node.nowMs, true)
    }
  }
  rest(12_000)
  return { node, rest }
}

test('processes of constant size are read once in ten seconds', () => {
  const { node, rest } = startWorkers(true)
  rest(60_000)
  expect(node.reads).toBe(6 * node.usedMb.length)
})

test.each([true, false])('an overflow ends at the next sweep; the host has a total: %p', has => {
  const { node, rest } = startWorkers(has)
  node.usedMb[3] = 600
  rest(watchfulMs)
  expect(node.ended).toEqual([3])
})

test('small steps add up', () => {
  const { node, rest } = startWorkers(true)
  node.usedMb[3] = 549
  rest(2000)
  for (const mb of [550, 551, 552, 553]) {
    node.usedMb[3] = mb
    rest(watchfulMs)
  }
  expect(node.ended).toEqual([3])
})

test.each([
  [300, false],
  [500, true],
])('a service that uses %d MiB when it is ready is revoked before a sweep: %p', (mb, isRevoked) => {
  const pool = new Pool<ActiveCall>({ ...limits, memoryMbMax: totalMb })
  const running: RunningInstance[] = []
  const memory = new NodeMemory({
    pool,
    totalMbMax: totalMb,
    specs: new Map(),
    instances: () => running,
    hurryStops() {},
    interrupt() {},
    wake() {},
    changePool: change => change(0),
    nowMs: () => 0,
    onEnded: undefined,
  })
  const start = (name: string, usedMb: number) => {
    const spec = { ...specOf('image'), key: name, fnId: name, memoryMb: 900, isService: true }
    pool.define(spec, 0, 64)
    pool.prewarm(name, 1, 0)
    const id = pool.takeEffects().find(effect => effect.do === 'start')?.instance ?? -1
    running.push({ id, spec, instance: null } as unknown as RunningInstance)
    const reservation = memory.follow(id, spec)
    reservation.measure(spec).onSpawn?.({
      released: new Promise(() => {}),
      heldBytes: () => usedMb * mib,
      endForNode() {},
    })
    reservation.markReady()
    if (!reservation.isRevoked) pool.ready(id, 0, false)
    return reservation
  }
  const [first, second] = [start('first', 600), start('second', mb)]
  expect([first.isRevoked, second.isRevoked]).toEqual([false, isRevoked])
})

test('the memory of a process that exits slowly is not offered twice', async () => {
  const node = new SimulatedNode()
  const service = await node.add('web', 500)
  await node.run(20)
  node.outsideMb = 1450
  while (service.exit === undefined) await node.run(0.2)
  Object.assign(service, { usedMb: 0, exitAtMs: Infinity })
  await node.run(0.2)
  service.exit()
  await Bun.sleep(0)
  expect(node.pool.memoryMbFree).toBe(406)
})
