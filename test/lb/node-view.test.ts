import { expect, test } from 'bun:test'
import type { NodeLoad } from '../../src/lb/load.ts'
import { NodeView } from '../../src/lb/node-view.ts'

test('a node that restarts right after an answer is not taken for warm', () => {
  const view = new NodeView(2)
  view.answered('f', 100, 0)
  view.lost(10)
  view.hear({ isWhole: true, node: {} as NodeLoad, fns: {} }, 300)
  expect(view.outage(300)).toBeUndefined()
  expect(view.fns.get('f')?.free(300) ?? 0).toBe(0)
})
