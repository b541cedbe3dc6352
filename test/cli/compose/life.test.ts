import { expect, test } from 'bun:test'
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

test('the order of an update applies', () => {
  const read = (order: string) => withWeb(`deploy: {update_config: {order: ${order}, delay: 1s}}`)
  expect(read('stop-first').fn().fields.update_order).toBe('stop-first')
  expect(read('start-first').fn().fields.update_order).toBeUndefined()
})

test('only a job that the file does not name as one is presumed', () => {
  const job = 'restart: "no", command: seed'
  expect(withWeb(job).project.presumedJobs).toEqual(['web'])
  expect(withWeb(`${job}, x-fnd: {run_once: true}`).project.presumedJobs).toEqual([])
})
