import { expect, test } from 'bun:test'
import type { NodeLoad } from '../../src/lb/load-report.ts'
import { NodeView } from '../../src/lb/node-view.ts'

test('a node that restarts right after a response is not considered warm', () => {
  const view = new NodeView(2)
  view.onResponse('f', 100, 0)
  view.onLost(10)
  view.onReport({ isWhole: true, node: {} as NodeLoad, fns: {} }, 300)
  expect(view.outage(300)).toBeUndefined()
  expect(view.fns.get('f')?.free(300) ?? 0).toBe(0)
})
