/** `judge` reports calls that violate the guarantees, and accepts unavoidable failures. */
import { expect, test } from 'bun:test'
import { type Outcome, read } from './call.ts'
import type { CallStart } from './recorder.ts'
import type { Call } from './traffic.ts'
import { judge, sumOf } from './verdict.ts'

const losses = [{ address: 'lost', fromMs: 100, toMs: 200 }]

interface Scenario {
  readonly outcome: Outcome
  readonly through?: string
  readonly sentMs?: number
  /** One address for each time that the call started. */
  readonly startedOn?: readonly string[]
}

function verdictOf(
  { outcome, through = 'well', sentMs = 90, startedOn = [] }: Scenario,
  noticeMs = 0,
) {
  const times = { sentMs, endedMs: sentMs + 20, startMs: 0, refusals: 0 }
  const call: Call = { id: 'c1', fn: 'quick', address: through, outcome, ...times }
  const starts = new Map<string, CallStart[]>()
  if (startedOn.length > 0) {
    starts.set(
      'c1',
      startedOn.map(address => ({ address, atMs: sentMs })),
    )
  }
  const { causes, violations } = judge({ calls: [call], latenessMs: 0 }, starts, losses, noticeMs)
  return { cause: [...causes.keys()][0], isViolation: violations.size > 0 }
}

const lost = '502 function-died'

test.each<[string, Scenario, boolean]>([
  ['answered', { outcome: 'answered', startedOn: ['well'] }, false],
  ['answered, but began nowhere', { outcome: 'answered' }, true],
  ['began twice', { outcome: 'answered', startedOn: ['lost', 'well'] }, true],
  ['hangs beyond its deadline', { outcome: 'hangs', startedOn: ['lost'] }, true],
  ['came to the lost node itself: not answered', { outcome: 'broken', through: 'lost' }, false],
  [`had begun on the lost node: ${lost}`, { outcome: lost, startedOn: ['lost'] }, false],
  [`failed on a node that was well: ${lost}`, { outcome: lost, startedOn: ['other'] }, true],
  [`on its way as a node was lost: ${lost}`, { outcome: lost }, false],
  [`failed before it began: ${lost}`, { outcome: lost, sentMs: 120 }, true],
  [`failed before it began: ${lost}`, { outcome: lost, sentMs: 300 }, true],
  [
    `failed on a node that was well: ${lost}`,
    { outcome: lost, sentMs: 300, startedOn: ['lost'] },
    true,
  ],
])('%s', (cause, scenario, isViolation) => {
  expect(verdictOf(scenario)).toEqual({ cause, isViolation })
})

test('other nodes get a grace period to notice a loss', () => {
  const scenario = { outcome: lost, sentMs: 120 } as const
  expect(verdictOf(scenario, 10).isViolation).toBe(true)
  expect(verdictOf(scenario, 30).isViolation).toBe(false)
})

test('verdicts add up', () => {
  const one = {
    calls: 2,
    coldStarts: 1,
    latenessMs: 5,
    causes: new Map([['answered', 2]]),
    violations: new Map([['hangs', []]]),
  }
  expect(sumOf([one, one])).toEqual({
    calls: 4,
    coldStarts: 2,
    latenessMs: 5,
    causes: new Map([['answered', 4]]),
    violations: new Map([['hangs', []]]),
  })
})

test('a response is classified as complete, truncated, or an error with its code', () => {
  const head = 'HTTP/1.1 200 OK\r\nServer-Timing: queue;dur=0, start;dur=7.5, run;dur=1\r\n\r\n'
  expect(read(`${head}done c1`, 'c1')).toEqual({ outcome: 'answered', startMs: 7.5 })
  expect(read(`${head}done c`, 'c1').outcome).toBe('broken')
  expect(read('', 'c1').outcome).toBe('broken')
  const error = 'HTTP/1.1 503 Service Unavailable\r\n\r\n{"message":"…","code":"busy"}'
  expect(read(error, 'c1').outcome).toBe('503 busy')
})
