import { expect, test } from 'bun:test'
import { serviceWarnings } from '../../src/uptime/warnings.ts'
import type { WireService } from '../../src/wire/services.ts'

test('a service that keeps crashing gets a warning, although an instance runs', () => {
  const wiki = { function: 'team/wiki', type: 'web', reason: 'exit code 9', wanted: 1, running: 1 }
  const warningsIn = (state: WireService['state']) =>
    serviceWarnings([{ ...wiki, state } as WireService])
  expect(warningsIn('crashing')).toMatchObject([
    { code: 'service-down', subject: 'team/wiki', message: 'team/wiki is crashing: exit code 9' },
  ])
  expect(warningsIn('up')).toEqual([])
})

test.each([
  ['crashing', 'process-crashing'],
  ['waiting', 'process-unplaced'],
])("a worker that is %s does not lower the cluster's health", (state, code) => {
  const worker = { function: 'team/wiki', type: 'worker', reason: '', state } as WireService
  expect(serviceWarnings([worker])).toMatchObject([{ code, expected: true }])
})

test.each([
  ['its replacement is not ready', false, true],
  ['it does not start: its health command did not pass within 660 s: exit code 1', true, true],
  ['it does not start: exit code 1', true, false],
  ['its volume is parked', true, false],
])('a member that is down because %s', (reason, is_settled, lowersHealth) => {
  const member = { type: 'web', replica_group: 'db', reason, is_settled }
  const warnings = serviceWarnings([
    { ...member, function: 'shop/db1', state: 'up' } as WireService,
    { ...member, function: 'shop/db2', state: 'down' } as WireService,
  ])
  expect(warnings.some(one => one.code === 'replica-starting' && !one.expected)).toBe(lowersHealth)
  expect(warnings.at(-1)).toMatchObject({ code: 'service-down', expected: true })
})
