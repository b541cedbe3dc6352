import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { limitFrom, seriesRange, windowRange } from '../../src/api/history/parameters.ts'
import { noBacklog } from '../../src/history/backlogs.ts'
import {
  decodeFigures,
  encodeFigures,
  errorsOutside,
  type Figures,
  merge,
  noFigures,
  percentileMs,
} from '../../src/history/figures.ts'
import { dayMs, hourMs, isQuery, minuteMs } from '../../src/history/query.ts'
import { type Activity, rankOf, worstFirst } from '../../src/history/ranking.ts'
import { Tally } from '../../src/history/tally.ts'
import { seeded } from '../seed.ts'

function figuresOf(latencies: readonly number[]): Figures {
  const tally = new Tally('app')
  for (const ms of latencies) tally.countCall(ms, 0)
  return tally.figures
}

test('percentiles of merged nodes are within 4.5% of the true ones', async () => {
  const latency = fc.integer({ min: -560, max: 2600 }).map(power => 2 ** (power / 100))
  const nodes = fc.array(fc.array(latency, { minLength: 1 }), { minLength: 1 })
  await fc.assert(
    fc.property(nodes, fc.constantFrom(0.5, 0.95, 0.99), (parts, share) => {
      const sent = parts.map(part => decodeFigures(encodeFigures(figuresOf(part))))
      const sorted = parts.flat().sort((a, b) => a - b)
      const exact = sorted[Math.ceil(sorted.length * share) - 1] ?? 0
      const found = percentileMs(sent.reduce(merge), share) ?? 0
      expect(Math.abs(found / exact - 1)).toBeLessThan(0.045)
    }),
    seeded(100),
  )
})

test.each(['', '{}', '[[],"",0]', '[["x"],"",0,0,0,0,0,0,0,0]', '[[],"",1e99,0,0,0,0,0,0,0]'])(
  '%p is not taken for figures',
  text => expect(() => decodeFigures(text)).toThrow(SyntaxError),
)

test('functions are ranked by failures, then by their queue, then by latency', () => {
  const of = (figures: Partial<Figures>, rest: Partial<Activity> = {}) =>
    rankOf({
      figures: { ...noFigures, ...figures },
      withdrawnErrors: 0,
      backlog: noBacklog,
      running: 0,
      isPaused: false,
      ...rest,
    })
  const backlog = (depth: number, oldestMs: number) => ({ depth, oldestMs, failed: 0 })
  const ranks = [
    of({ calls: 100, errors: 1 }, { backlog: backlog(900, hourMs) }),
    of({ calls: 1000, errors: 900 }),
    of({ calls: 10, queueFailures: 8 }),
    of({ calls: 1, errors: 1 }),
    of({}, { backlog: backlog(50, 20_000), running: 2 }),
    of({ calls: 10_000, errors: 1 }),
    of({}, { backlog: backlog(50, hourMs), isPaused: true }),
    of(figuresOf([500]), { backlog: backlog(1, hourMs), running: 1 }),
    of(figuresOf([5]), { backlog: backlog(1000, 0) }),
  ]
  expect(ranks.toReversed().sort(worstFirst)).toEqual(ranks)
  expect(ranks.map(({ problem }) => problem ?? '-').join(' ')).toBe(
    'behind failing failing failing behind failing paused - -',
  )
})

test('the errors of a version that no longer gets calls are no problem', () => {
  const sent = [[2, 10, 2], [1, 2], []].map(versions => {
    const tally = new Tally('app')
    for (const version of versions) {
      tally.countError('500', 1)
      tally.countErrorOf(version)
    }
    return encodeFigures(tally.figures)
  })
  // Earlier releases refuse figures with anything else at their end.
  for (const text of sent) for (const field of JSON.parse(text).slice(2)) expect(field).toBeNumber()
  const figures = { ...sent.map(decodeFigures).reduce(merge), queueFailures: 2 }
  const withdrawn = [[1], [2], [1, 2, 10], [3]].map(inUse => errorsOutside(figures, inUse))
  expect(withdrawn).toEqual([4, 2, 0, 5])
  const activity = { figures, backlog: noBacklog, running: 0, isPaused: false }
  const problems = withdrawn.map(
    withdrawnErrors => rankOf({ ...activity, withdrawnErrors }).problem,
  )
  expect(problems).toEqual(['failing', 'failing', 'failing', undefined])
})

const noonMs = Date.parse('2026-05-01T12:00:00Z')
const nowMs = noonMs + 30_000

test.each([
  [{}, -hourMs, minuteMs, minuteMs],
  [{ since: '24h' }, -dayMs, minuteMs, minuteMs],
  [{ since: '7d' }, -7 * dayMs, hourMs, hourMs],
  [{ since: '9999d' }, -32 * dayMs, hourMs, hourMs],
  [{ since: '2026-05-01T13:20:00 02:00', until: '20m', step: '15m' }, -2.7e6, -9e5, 9e5],
  [{ until: '40d' }, -32 * dayMs, -32 * dayMs, hourMs],
])('the range of %j', (given, from, to, stepMs) => {
  const range = seriesRange(given, nowMs)
  expect(range).toEqual({ fromMs: noonMs + from, toMs: noonMs + to, stepMs })
  expect(isQuery({ kind: 'series', subject: '*', ...range })).toBe(true)
})

test('bad parameters are named', () => {
  expect(() => seriesRange({ since: 'yesterday' }, nowMs)).toThrow(
    'since must be a duration or time',
  )
  expect(() => seriesRange({ since: '1m', until: '1h' }, nowMs)).toThrow('since must be earlier')
  expect(() => seriesRange({ step: '30s' }, nowMs)).toThrow('step must be whole minutes')
  expect(() => seriesRange({ step: '0' }, nowMs)).toThrow('step must be whole minutes')
  expect(() => seriesRange({ since: '2d', step: '5m' }, nowMs)).toThrow('must be whole hours')
  expect(() => windowRange('2d', nowMs)).toThrow('window must be')
  expect(() => limitFrom('1001')).toThrow('limit must be')
})
