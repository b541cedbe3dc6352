import { expect, test } from 'bun:test'
import { failedWarning } from '../../src/rollout/warnings.ts'

function hintFor(failure: object): string | undefined {
  const route = { app: { name: 'shop' }, fn: { name: 'db2' }, rollout: { failure } }
  return failedWarning(route as never).hint
}

test('a skipped member of a replica group is not told to try the change on its own', () => {
  expect(hintFor({ reason: 'exit code 1' })).toEndWith('try again: fnd restart shop/db2')
  const reason = 'db1 of its replica group did not become ready'
  expect(hintFor({ reason, isSkipped: true })).toBe(
    'read the logs of that member, and repair it or the change; then deploy the whole group again',
  )
})
