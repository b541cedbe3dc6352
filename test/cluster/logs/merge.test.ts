import { describe, expect, test } from 'bun:test'
import fc from 'fast-check'
import { type NodeLines, newestOf } from '../../../src/cluster/logs/merge.ts'
import type { LogLine } from '../../../src/exec/logs/call-log.ts'

function line(timeMs: number, number: number): LogLine {
  return { callId: 'c', fnId: 'f', timeMs, stream: 'stdout', text: String(number), number }
}

const times = fc.array(fc.integer({ min: 0, max: 30 }), { maxLength: 20 })

function sourcesOf(all: readonly (readonly number[])[]): NodeLines[] {
  return all.map((each, at) => ({ node: at + 1, lines: each.map(line), isCut: false }))
}

const seen = (lines: readonly { node: number; timeMs: number; number: number }[]) =>
  lines.map(({ node, timeMs, number }) => [timeMs, node, number])

describe('the newest lines of several nodes', () => {
  test('equal one list sorted by time, if clocks are monotonic', () => {
    fc.assert(
      fc.property(fc.array(times, { maxLength: 5 }), fc.nat(40), (all, count) => {
        const sources = sourcesOf(all.map(each => each.toSorted((a, b) => a - b)))
        const sorted = sources
          .flatMap(({ node, lines }) => lines.map(each => ({ ...each, node })))
          .toSorted((a, b) => a.timeMs - b.timeMs || a.node - b.node || a.number - b.number)
        const expected = count === 0 ? [] : sorted.slice(-count)
        expect(seen(newestOf(sources, count))).toEqual(seen(expected))
      }),
    )
  })

  test("keep each node's order, even if its clock jumps", () => {
    fc.assert(
      fc.property(fc.array(times, { maxLength: 5 }), all => {
        const merged = newestOf(sourcesOf(all), Number.POSITIVE_INFINITY)
        for (const [at, each] of all.entries()) {
          const own = merged.filter(({ node }) => node === at + 1).map(({ number }) => number)
          expect(own).toEqual(each.map((_, number) => number))
        }
      }),
    )
  })

  test("go back only as far as a truncated node's lines", () => {
    const [whole, cut] = sourcesOf([
      [1, 2, 5, 7],
      [4, 6],
    ])
    const sources = [whole as NodeLines, { ...(cut as NodeLines), isCut: true }]
    expect(newestOf(sources, 10).map(({ timeMs }) => timeMs)).toEqual([4, 5, 6, 7])
  })
})
