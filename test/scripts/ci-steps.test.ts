/** No test may fall between the tiers, or out of the rotation. */
import { expect, test } from 'bun:test'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { Glob } from 'bun'
import { planCi } from '../../scripts/testing/ci-steps.ts'
import { root } from '../../scripts/testing/command.ts'
import { inEveryRun, partCount, testsOfFolder } from '../../scripts/testing/plan.ts'
import { costOf } from '../../scripts/testing/schedule.ts'
import { findTestFiles } from '../../scripts/testing/test-files.ts'

function planOf(part: number | 'all', paths: string[] = [], commit = 'a1') {
  const { steps, postponed } = planCi(part, { commit, paths }, { prefix: [], bun: [] })
  return { jobs: steps.flatMap(step => step.jobs), postponed }
}

function namesOf(...args: Parameters<typeof planOf>): string[] {
  return planOf(...args).jobs.map(job => job.name)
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

test('the table has a row for each folder of src, and only real folders and tests', () => {
  const folders = readdirSync(join(root, 'src'), { recursive: true, encoding: 'utf8' })
  const top = folders.filter(path => !/[./]/.test(path))
  expect(top.filter(folder => !(folder in testsOfFolder))).toEqual([])
  expect(Object.keys(testsOfFolder).filter(folder => !folders.includes(folder))).toEqual([])
  const names = namesOf('all')
  const words = Object.values(testsOfFolder).flat()
  expect(words.filter(word => !names.some(name => name.includes(word)))).toEqual([])
})

test('a run has the slow tests of a changed folder and a changed slow test, each once', () => {
  const [changedTest, ofFolder] = ['test/system/docs.test.ts', 'test/system/tls/acme.test.ts']
  const part = 1 + parts.findIndex(one => !one.includes(changedTest) && !one.includes(ofFolder))
  const names = namesOf(part, ['src/tls/missing.ts', changedTest, 'README.md'])
  expect(names).toEqual(expect.arrayContaining([changedTest, ofFolder]))
  expect(new Set(names).size).toBe(names.length)
  expect(namesOf(part, ['README.md'])).toEqual(parts[part - 1] ?? [])
})

test('a large change adds about one part, and the commit chooses what is postponed', () => {
  const paths = Object.keys(testsOfFolder).map(folder => `src/${folder}/file.ts`)
  const costOfRun = ({ jobs }: ReturnType<typeof planOf>) =>
    jobs.reduce((sum, job) => sum + costOf(job), 0)
  const [large, usual] = [planOf(1, paths), planOf(1)]
  const onePart = (costOfRun(planOf('all')) - costOfRun(usual)) / (partCount - 1)
  expect((costOfRun(large) - costOfRun(usual)) / onePart).toBeCloseTo(1, 1)
  expect(large.postponed.length).toBeGreaterThan(0)
  expect(large.postponed.filter(job => large.jobs.includes(job))).toEqual([])
  expect(namesOf(1, paths, 'b2')).not.toEqual(namesOf(1, paths))
  expect(planOf('all', paths).postponed).toEqual([])
})

test('a file is a binary test if it imports a helper that starts the binary', () => {
  const { source, binary } = findTestFiles()
  expect(binary).toContain('test/cli/argument-bytes.test.ts')
  expect(binary).toContain('test/uptime/no-quorum.test.ts')
  expect(source).toContain('test/raft/paper.test.ts')
})
