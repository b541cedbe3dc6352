import { expect, test } from 'bun:test'
import { CliError } from '../../../src/base/cli-error.ts'
import { outlastOutage } from '../../../src/cli/checks/outage.ts'

const outage = new CliError('unreachable', 'the server is down')

function failingOnce(error: Error): () => Promise<string> {
  let attempts = 0
  return async () => {
    if (++attempts === 1) throw error
    return 'done'
  }
}

test('an attempt is repeated after a failure of the server', async () => {
  expect(await outlastOutage(failingOnce(outage))).toBe('done')
})

test('an outage that has lasted 30 s ends with its error', async () => {
  await expect(outlastOutage(failingOnce(outage), performance.now() - 30_000)).rejects.toBe(outage)
})

test('a bug is not repeated', async () => {
  const bug = new TypeError('a bug')
  await expect(outlastOutage(failingOnce(bug))).rejects.toBe(bug)
})
