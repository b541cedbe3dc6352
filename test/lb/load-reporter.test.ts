import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import type { FnLoad } from '../../src/exec/pool/fleet.ts'
import { ClusterLoad } from '../../src/lb/cluster-load.ts'
import { emptyLoad, type LoadReport } from '../../src/lb/load-report.ts'
import { LoadReporter, reportFnsMax } from '../../src/lb/load-reporter.ts'
import { seeded } from '../seed.ts'
import { idle } from './nodes.ts'

function applyReport(known: Map<string, FnLoad>, report: LoadReport): void {
  if (report.isWhole) known.clear()
  for (const [id, load] of Object.entries(report.fns)) {
    if (load.free + load.running === 0) known.delete(id)
    else known.set(id, load)
  }
}

const steps = fc.array(
  fc.dictionary(fc.constantFrom('a', 'b', 'c', 'd'), fc.integer({ min: 0, max: 100 })),
  { maxLength: 20 },
)

test('a node that receives every report knows the load, whenever it joined', async () => {
  await fc.assert(
    fc.property(steps, fc.nat(20), (states, joinsAt) => {
      const reporter = new LoadReporter()
      const [first, later] = [new Map<string, FnLoad>(), new Map<string, FnLoad>()]
      states.forEach((state, index) => {
        if (index === joinsAt)
          for (const report of reporter.fullReports()) applyReport(later, report)
        const fns = new Map(
          Object.entries(state).map(([id, running]) => [
            id,
            { ...emptyLoad, running, free: 100 - running },
          ]),
        )
        const report = reporter.next(idle, fns, false)
        if (report !== undefined) applyReport(first, report)
        if (report !== undefined && index >= joinsAt) applyReport(later, report)
        if (index >= joinsAt) expect(later).toEqual(first)
        expect([...first.keys()].sort()).toEqual([...fns.keys()].sort())
        for (const [id, { free, running }] of fns) {
          const known = first.get(id)
          expect((known?.free ?? 0) > 0).toBe(free > 0)
          expect(Math.abs((known?.running ?? 0) - running)).toBeLessThanOrEqual(50)
        }
      })
    }),
    seeded(200),
  )
})

test('sends nothing when nothing significant changed', () => {
  const reporter = new LoadReporter()
  const fns = (running: number) => new Map([['f', { ...emptyLoad, running, free: 100 - running }]])
  expect(reporter.next(idle, fns(40), false)?.fns).toHaveProperty('f')
  expect(reporter.next({ ...idle, busy: 0.15 }, fns(41), false)).toBeUndefined()
  expect(reporter.next(idle, fns(41), true)).toEqual({ isWhole: false, node: idle, fns: {} })
  expect(reporter.next({ ...idle, busy: 0.5 }, fns(41), false)?.node.busy).toBe(0.5)
})

test('10,000 functions on each of 20 nodes need little memory and short reports', () => {
  const loads = new ClusterLoad(1)
  const ids = Array.from({ length: 20 }, (_, index) => index + 1)
  loads.setNodes(ids.map(id => ({ id, takesCalls: true })))
  const names = Array.from({ length: 10_000 }, (_, index) => `01KD000000NG8G${index}`)
  const fns = new Map(names.map(name => [name, { ...emptyLoad, free: 99, running: 1 }]))
  const reporter = new LoadReporter()
  const rounds = names.length / reportFnsMax
  Bun.gc(true)
  const before = process.memoryUsage().heapUsed
  for (let round = 0; round < rounds; round += 1) {
    const text = JSON.stringify(reporter.next(idle, fns, false))
    expect(text.length).toBeLessThan(150_000)
    for (const id of ids) loads.report(id, JSON.parse(text), 1000)
  }
  const request = { own: undefined, tried: [], random: 0.5, nowMs: 1001 }
  for (const id of names) loads.place({ id, memoryMb: 128, concurrency: 100 }, request)
  Bun.gc(true)
  const usedMb = (process.memoryUsage().heapUsed - before) / 2 ** 20
  expect(usedMb).toBeLessThan(80)
  expect(reporter.next(idle, fns, false)).toBeUndefined()
})
