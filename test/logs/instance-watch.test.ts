import { expect, test } from 'bun:test'
import { pino } from 'pino'
import { FndError } from '../../src/base/errors.ts'
import { systemClock } from '../../src/base/time/clock.ts'
import type { FnSpec } from '../../src/exec/driver.ts'
import { pagesOf } from '../../src/logs/cluster/local.ts'
import { InstanceWatch } from '../../src/logs/instance-watch.ts'
import { sourceOf } from '../../src/logs/local/log-line.ts'
import { CallOutput } from '../../src/logs/local/output.ts'

test.each([
  ['service', 'by itself', 'exit code 0', true],
  ['service', 'by itself', 'SIGKILL', true],
  ['service', 'on request', 'SIGTERM', false],
  ['service', 'on request', 'exit code 1', true],
  ['function', 'by itself', 'exit code 0', false],
  ['function', 'by itself', 'exit code 1', true],
])('a %s that ends %s with %s gets a line: %p', async (kind, how, reason, isNoted) => {
  const logger = pino({ level: 'silent' })
  const limits = { callLogBytesMax: 1000, logBytesMax: 2 ** 20 }
  const output = new CallOutput({ limits, clock: systemClock })
  await using store = output.store
  const watch = new InstanceWatch(output, logger)
  const spec = {
    ...sourceOf({ fnId: 'f' }),
    isService: kind === 'service',
  } as FnSpec
  const instance = { instanceId: 'i1', spec }
  output.open('i1', spec)
  watch.event({ ...instance, kind: 'starting' })
  if (how === 'on request') watch.event({ ...instance, kind: 'stopping', why: 'idle' })
  watch.event({ ...instance, kind: 'gone', isFailure: true, reason })
  const range = { after: 0, before: store.mark() + 1 }
  const pages = pagesOf(output, { filter: {}, range, isBackward: false, linesMax: 10 })
  const texts = (await Array.fromAsync(pages)).flat().map(({ text }) => text)
  expect(texts).toEqual(isNoted ? [`fnd: the instance ended: ${reason}`] : [])
})

test.each([
  [false, { level: 40, msg: 'instance failed to start' }],
  [true, { level: 30, msg: 'instance was stopped during its start' }],
])('a start is logged as a failure unless fnd has cancelled it: %p', async (isCancelled, line) => {
  const lines: unknown[] = []
  const logger = pino({}, { write: text => lines.push(JSON.parse(text)) })
  const limits = { callLogBytesMax: 1000, logBytesMax: 2 ** 20 }
  const output = new CallOutput({ limits, clock: systemClock })
  await using _ = output.store
  const spec = sourceOf({ fnId: 'f' }) as FnSpec
  const error = new FndError('init-failed')
  const watch = new InstanceWatch(output, logger)
  watch.event({ instanceId: 'i1', spec, kind: 'start-failed', error, isCancelled })
  expect(lines).toMatchObject([line])
})
