/** No test may fall between the tiers, or out of the rotation. */
import { expect, test } from 'bun:test'
import { Glob } from 'bun'
import { ciSteps } from '../../scripts/testing/ci-steps.ts'
import { root } from '../../scripts/testing/command.ts'
import { inEveryRun, partCount } from '../../scripts/testing/plan.ts'
import { findTestFiles } from '../../scripts/testing/test-files.ts'

function namesOf(part: number | 'all'): string[] {
  return ciSteps(part, { prefix: [], bun: [] }).flatMap(step => step.jobs.map(job => job.name))
}

const parts = Array.from({ length: partCount }, (_, index) => namesOf(index + 1))

test('--all runs each test file once, itself or through npm test', () => {
  const { source, smoke } = findTestFiles()
  const own = namesOf('all').filter(name => name.endsWith('.test.ts'))
  const existing = [...new Glob('test/**/*.test.ts').scanSync({ cwd: root })]
  expect([...source, ...smoke, ...own].sort()).toEqual(existing.sort())
})

test('the parts together run what --all runs', () => {
  expect([...new Set(parts.flat())].sort()).toEqual(namesOf('all').sort())
})

test('every part has npm test, the checks, the binary tests and the listed slow tests', () => {
  const checks = ['npm test', 'npm run types', 'npm run lint']
  const wanted = [...checks, ...findTestFiles().binary, ...Object.values(inEveryRun).flat()]
  for (const part of parts) expect(wanted.filter(name => !part.includes(name))).toEqual([])
})

test('a file is a binary test if it imports a helper that starts the binary', () => {
  const { source, binary } = findTestFiles()
  expect(binary).toContain('test/cli/argument-bytes.test.ts')
  expect(binary).toContain('test/uptime/no-quorum.test.ts')
  expect(source).toContain('test/raft/paper.test.ts')
})
