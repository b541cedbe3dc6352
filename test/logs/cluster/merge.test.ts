import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import {
  type Cursor,
  type Progress,
  rangeOn,
  takeInOrder,
} from '../../../src/logs/cluster/merge.ts'
import { type LogLine, sourceOf } from '../../../src/logs/local/log-line.ts'
import { seeded } from '../../seed.ts'

function line(number: number): LogLine {
  return { ...sourceOf({}), callId: '', timeMs: 0, stream: 'stdout', text: '', number }
}

const compare = (a: Cursor, b: Cursor) => a.number - b.number || a.node - b.node
const number = fc.integer({ min: 1, max: 30 })
const cursor = fc.record({ number, node: fc.integer({ min: 1, max: 4 }) })

test('the lines between two cursors are merged in order, in either direction', async () => {
  const numbers = fc.array(fc.uniqueArray(number), { maxLength: 4 })
  await fc.assert(
    fc.property(numbers, cursor, cursor, fc.boolean(), (all, after, before, isBackward) => {
      const nodes = all.map((own, at): Progress => {
        const range = rangeOn(at + 1, 30, { after, before })
        const within = own.filter(one => one > range.after && one < range.before)
        within.sort((a, b) => (isBackward ? a - b : b - a))
        return { node: at + 1, lines: within.map(line), rest: undefined }
      })
      const expected = all
        .flatMap((own, at) => own.map(one => ({ ...line(one), node: at + 1 })))
        .filter(one => compare(one, after) > 0 && compare(one, before) < 0)
        .sort(compare)
      expect(takeInOrder(nodes, isBackward)).toEqual(isBackward ? expected.reverse() : expected)
    }),
    seeded(100),
  )
})

test('merging stops where another node has not been read', () => {
  const nodes = [
    { node: 1, lines: [9, 5, 2].map(line), rest: undefined },
    { node: 2, lines: [], rest: { after: 6, before: 20 } },
  ]
  expect(takeInOrder(nodes, false).map(one => one.number)).toEqual([2, 5])
})
