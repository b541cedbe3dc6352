import { expect, test } from 'bun:test'
import pino from 'pino'
import { FaultLog } from '../../src/health/fault-log.ts'

function open() {
  const time = { ms: 0 }
  const lines: Record<string, unknown>[] = []
  const log = pino({ base: null }, { write: line => void lines.push(JSON.parse(line)) })
  const faults = new FaultLog(log, { nowMs: () => time.ms, monotonicMs: () => time.ms })
  return { time, lines, faults }
}

test('repeats are all counted, and logged at growing intervals', async () => {
  const { time, lines, faults } = open()
  for (; time.ms < 10_000; time.ms += 10) {
    faults.record(new Error('x'), { operation: 'call', app: 'shop' })
  }
  expect(lines.map(({ count }) => count)).toEqual([1, 100, 200, 400])
  expect(lines[0]).toMatchObject({ operation: 'call', app: 'shop', err: { message: 'x' } })
  expect(await faults.series.samples()).toEqual([{ labels: { operation: 'call' }, value: 1000 }])
})

test('a warning names the app, hides the error, and ends after ten minutes', () => {
  const { time, faults } = open()
  faults.record(new Error('secret'), { operation: 'call', app: 'shop' })
  time.ms = 599_000
  expect(faults.warnings().map(({ message }) => message)).toEqual([
    'call of the app shop failed once because of a bug in fnd',
  ])
  time.ms = 600_000
  expect(faults.warnings()).toEqual([])
})

test('faults in many apps take bounded room', () => {
  const { faults } = open()
  for (let app = 0; app < 5000; app++) faults.record(1, { operation: 'call', app: `a${app}` })
  expect(faults.warnings().length).toBe(201)
})
