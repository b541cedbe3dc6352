import { expect, test } from 'bun:test'
import { ClusterLoad } from '../../src/lb/cluster-load.ts'
import { emptyLoad } from '../../src/lb/load-report.ts'

const fn = { id: 'f', quotaAppId: 'app', memoryMb: 128, concurrency: 1 }
const memory = { memoryMbMax: 4096, memoryMbFree: 2048, memoryMbIdle: 0, idleMs: 0 }

test.each([0, 1])('calls leave a node where the app is at its quota (cores busy: %d)', busy => {
  const loads = new ClusterLoad(1)
  loads.setNodes([1, 2].map(id => ({ id, takesCalls: true })))
  const own = { ...emptyLoad, running: 1, waiting: 1, waitMs: 500 }
  const node = { ...memory, busy, waiting: 0 }
  loads.report(1, { isWhole: true, node: { ...node, quotaRoomMb: { app: 0 } }, fns: { f: own } }, 0)
  loads.report(2, { isWhole: true, node, fns: {} }, 0)
  const request = { own, tried: [], random: 0, nowMs: 0 }
  expect(loads.place(fn, request)?.to).toBe(2)
  expect(loads.findBetterNode(fn, 1, request, true)?.to).toBe(2)
})
