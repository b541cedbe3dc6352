import { expect, test } from 'bun:test'
import { withFormerRestarts } from '../../../src/cli/compose/former-restarts.ts'
import type { ServiceState } from '../../../src/model/services/state.ts'
import type { WireFn } from '../../../src/wire/objects.ts'
import { withWeb } from './read.ts'

test.each([
  ['', 'on-failure'],
  ['restart: "no"', 'on-failure'],
  ['restart: "on-failure:3"', 'on-failure'],
  ['restart: unless-stopped', 'always'],
  ['restart: always, deploy: {restart_policy: {condition: on-failure}}', 'on-failure'],
  ['deploy: {restart_policy: {condition: any}}', 'always'],
  ['deploy: {restart_policy: {delay: 5s}}', 'always'],
] as const)('the policy of {%s} is %s', (keys, policy) => {
  expect(withWeb(keys).fn().fields.restart).toBe(policy)
})

test('the order of an update applies, and a mistake in it only warns', () => {
  const read = (order: string) => withWeb(`deploy: {update_config: {order: ${order}, delay: 1s}}`)
  expect(read('stop-first').fn().fields.update_order).toBe('stop-first')
  expect(read('start-first').fn().fields.update_order).toBeUndefined()
  expect(read('[soon]').refusals).toEqual([])
  expect(read('soon').notes).toContain('order is ignored')
})

test('only a job that the file does not name as one is presumed', () => {
  const job = 'restart: "no", command: seed'
  expect(withWeb(job).project.presumedJobs).toEqual(['web'])
  expect(withWeb(`${job}, x-fnd: {run_once: true}`).project.presumedJobs).toEqual([])
})

function redeploy(keys: string, annotations: object, state: ServiceState) {
  const { stack, project } = withWeb(keys)
  const stored = [{ id: 'f', name: 'web', annotations } as WireFn]
  const { fns } = withFormerRestarts(stack, project, stored, [{ fn_id: 'f', type: 'web', state }])
  const { restart, annotations: own } = fns[0]?.fields ?? {}
  const kept = Object.entries({ ...own, 'fnd.io/restart': restart }).filter(([, value]) => value)
  return { restart, stored: Object.fromEntries(kept), notes: [...stack.reading.notes].join() }
}

test('a worker of 0.7.0 that is up keeps being restarted until its file states a policy', () => {
  const first = redeploy('', {}, 'up')
  expect(first).toMatchObject({ restart: 'always', notes: expect.stringContaining('as before') })
  const second = redeploy('', first.stored, 'down')
  expect(second).toMatchObject({ restart: 'always', notes: '' })
  const stated = redeploy('restart: always', second.stored, 'up')
  expect(redeploy('', stated.stored, 'up').restart).toBe('on-failure')
})

test('a seed that 0.7.0 keeps repeating may finish, and the deploy says so', () => {
  expect(redeploy('', {}, 'stopped').restart).toBe('on-failure')
  const { restart, notes } = redeploy('', {}, 'down')
  expect(restart).toBe('on-failure')
  expect(notes).toContain('exit code 0 finishes')
})
