import { expect, test } from 'bun:test'
import {
  alive,
  type Check,
  livenessAfter,
  mayReplace,
} from '../../../src/exec/readiness/liveness.ts'
import { paceOf } from '../../../src/exec/readiness/web-checks.ts'

test.each<[string, Partial<Check>[], number]>([
  ['silence without calls', [{}, {}], 2],
  ['one long call', [{ oldestCallMs: 12 }, { oldestCallMs: 32 }, { oldestCallMs: 52 }], 0],
  ['calls that began during the silence', [{}, { oldestCallMs: 5 }, { oldestCallMs: 25 }], 3],
  ['one call after another', [{ oldestCallMs: 12 }, { oldestCallMs: 15, sinceResponseMs: 15 }], 0],
  ['a call that ended during the check', [{ sinceResponseMs: 1 }], 0],
  ['a bad status beside a call', [{ outcome: 'failed', oldestCallMs: 12 }], 1],
  ['a download from one worker', [{ outcome: 'passed' }, { streamsMs: [15] }], 0],
  ['a stream beside which a check has passed', [{ outcome: 'passed' }, { streamsMs: [35] }], 1],
  ['a stream beside which a call was served', [{ streamsMs: [35], sinceResponseMs: 20 }], 1],
  ['a recovery', [{}, {}, { outcome: 'passed' }], 0],
])('the failures after %s', (_, checks, failures) => {
  const all = checks.map(
    (one, at): Check => ({ outcome: 'silent', startedMs: at * 20, endedMs: at * 20 + 10, ...one }),
  )
  expect(all.reduce(livenessAfter, alive).failures).toBe(failures)
})

test('only a declared check replaces a Compose service whose port is closed', () => {
  const compose = { healthPath: undefined, opensAnyPort: true }
  expect(mayReplace('closed', compose)).toBe(false)
  expect(mayReplace('closed', { ...compose, healthPath: '/up' })).toBe(true)
  expect(mayReplace('closed', { ...compose, opensAnyPort: false })).toBe(true)
  expect(mayReplace('silent', compose)).toBe(true)
  expect(mayReplace('silent', { ...compose, hasHealthCommand: true })).toBe(false)
})

test('a health path has its declared pace', () => {
  const declared = { healthPath: '/up', healthIntervalS: 7, healthTimeoutS: 2, healthRetries: 9 }
  expect(paceOf(declared)).toEqual({ intervalMs: 7000, timeoutMs: 2000, retries: 9 })
})
