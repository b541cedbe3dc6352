import { expect, test } from 'bun:test'
import { ClusterLoad } from '../../src/lb/cluster-load.ts'
import { LoadExchange } from '../../src/lb/load-exchange.ts'
import { emptyLoad } from '../../src/lb/load-report.ts'
import { idle } from './nodes.ts'

test('a node that reports before it is a member knows its own load afterwards', () => {
  const loads = new ClusterLoad(1)
  const memory = { memoryMbMax: 1024, memoryMbFree: 1024, memoryMbIdle: 0, needsMb: {} }
  const exchange = new LoadExchange({
    selfId: 1,
    loads,
    own: () => ({ ...memory, idleMs: 0, waiting: 0, busy: 0, isDraining: false, fns: new Map() }),
    others: () => [],
    send: async () => true,
    nowMs: () => 0,
  })
  loads.setNodes([])
  exchange.tick()
  loads.setNodes([{ id: 1, takesCalls: true }])
  exchange.tick()

  const fn = { id: 'pay', memoryMb: 128, concurrency: 1 }
  const { seen } = loads.explain(fn, { own: undefined, tried: [], random: 0, nowMs: 0 })
  expect(seen).toMatchObject([{ hasMemory: true }])
})

test('a flush delivers the present load although an earlier report is in flight', async () => {
  const fns = new Map()
  const delivered: string[] = []
  const exchange = new LoadExchange({
    selfId: 1,
    loads: new ClusterLoad(1),
    own: () => ({ ...idle, needsMb: {}, fns }),
    others: () => [2],
    send: async (_, report) => {
      await Bun.sleep(1)
      delivered.push(...Object.keys(report.fns))
      return true
    },
    nowMs: () => 0,
  })
  exchange.tick()
  fns.set('pay', { ...emptyLoad, free: 1 })
  await exchange.flush()
  expect(delivered).toEqual(['pay'])
})
