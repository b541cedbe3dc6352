/** What the runner makes of real runs of `bun test`, and what it keeps and prints of them. */
import { expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Progress } from '../../scripts/testing/progress.ts'
import { formatSteps } from '../../scripts/testing/report.ts'
import { batchJob } from '../../scripts/testing/test-jobs.ts'
import { scratchDir } from '../files.ts'

const dir = scratchDir()

test.each([
  ['passes', "test('b', () => {})", 0],
  ['fails', "test('b', () => expect(1).toBe(2))", 1],
  ['skips a test', "test.skipIf(true)('b', () => {})", 1],
  ['has no test', '', 1],
  ['throws while it loads', "throw new Error('broken')", 1],
  ['ends the process with 0', "test('b', () => process.exit(0))", 1],
])('a batch with a file that %s', async (_, source, failed) => {
  writeFileSync(join(dir, 'a.test.ts'), "test('a', () => {})")
  writeFileSync(join(dir, 'b.test.ts'), source)
  const job = batchJob(['a.test.ts', 'b.test.ts'], { bun: ['env', '-C', dir, process.execPath] })
  expect(await job.run()).toMatchObject(failed === 0 ? { passed: 2, failed } : { failed })
})

test('a later run finds the jobs that have passed, until they are cleared', () => {
  const path = join(dir, 'ci/progress.json')
  new Progress(path).add('npm test', { passed: 7, commit: 'abc' })
  expect(new Progress(path).get('npm test', 'abc')).toEqual({ passed: 7, commit: 'abc' })
  new Progress(path).clear()
  expect(new Progress(path).get('npm test', 'abc')).toBeUndefined()
})

test('after another commit, a slow job still counts as passed, but npm test does not', () => {
  const progress = new Progress(join(dir, 'commits.json'))
  const names = ['shared/zoo', 'npm test']
  for (const name of names) progress.add(name, { passed: 1, commit: 'abc' })
  expect(names.filter(name => progress.get(name, 'def'))).toEqual(['shared/zoo'])
})

test('only a step over its budget gets a warning', () => {
  const step = { passed: 3, failed: 0, budgetSeconds: 60 }
  const table = formatSteps([
    { ...step, name: 'quick', seconds: 59.7 },
    { ...step, name: 'slow', seconds: 65 },
  ])
  expect(table.replace(/ +/g, ' ').split('\n').slice(1)).toEqual([
    'quick 3 0 1:00 1:00',
    'slow 3 0 1:05 1:00 warning: over budget',
  ])
})
