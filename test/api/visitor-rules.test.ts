import { expect, test } from 'bun:test'
import type { Facts } from '../../src/api/rules/rule.ts'
import { rolledBackPort } from '../../src/api/rules/visitors.ts'
import type { Transition } from '../../src/store/state/transition.ts'
import { aFn } from '../store/sample.ts'

function versionWith(settings: Record<string, string>) {
  const annotations = { 'fnd.io/commands': '{"web":""}', ...settings }
  const fn = aFn('f', 'a', { name: 'web', annotations })
  return { fn, wanted: fn }
}

const closed = versionWith({ 'fnd.io/any-port': 'true' })
const withPort = versionWith({ 'fnd.io/any-port': 'true', 'fnd.io/port': '80' })
const plain = versionWith({ 'fnd.io/open-invoke': 'true' })

test.each([
  { before: closed, after: withPort, triggers: [{}], at: 'its addresses' },
  { before: closed, after: plain, triggers: [], at: '/invoke/f' },
  { before: withPort, after: plain, triggers: [], at: '/invoke/f' },
])('a rollback warns that a service becomes public (%#)', ({ before, after, triggers, at }) => {
  const change = { before, after, steps: [{ type: 'fn.traffic' }] }
  const facts = {
    state: { triggers: () => triggers, clusterVersion: () => 13 },
  } as unknown as Facts
  expect(rolledBackPort({ fns: [change] } as unknown as Transition, facts)).toEqual([
    { code: 'service-becomes-public', message: `warning: web becomes public at ${at}` },
  ])
})

test('a rollback publishes no service that has neither a trigger nor open_invoke', () => {
  const change = { before: closed, after: versionWith({}), steps: [{ type: 'fn.traffic' }] }
  const facts = { state: { triggers: () => [], clusterVersion: () => 13 } } as unknown as Facts
  expect(rolledBackPort({ fns: [change] } as unknown as Transition, facts)).toMatchObject([
    { code: 'service-stays-private', message: expect.not.stringContaining('undefined') },
  ])
})
