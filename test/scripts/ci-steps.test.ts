/** No test may fall between the tiers, or out of the rotation, and no run may grow too long. */
import { expect, test } from 'bun:test'
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { Glob } from 'bun'
import { planCi, type Scope, scopeOf } from '../../scripts/testing/ci-steps.ts'
import { root } from '../../scripts/testing/command.ts'
import * as plan from '../../scripts/testing/plan.ts'
import { secondsOf } from '../../scripts/testing/schedule.ts'
import { findTestFiles } from '../../scripts/testing/test-files.ts'

const files = findTestFiles()

function planOf(scope: Scope, paths: string[] = [], commit = 'a1') {
  const change = { commit, paths, isComplete: true }
  const { steps, postponed } = planCi(scope, change, files, { prefix: [], bun: [] })
  const jobs = steps.flatMap(step => step.jobs)
  return { jobs, names: jobs.map(job => job.name), postponed: postponed.map(job => job.name) }
}

const all = planOf('all').names
const parts = Array.from({ length: plan.partCount }, (_, index) => planOf(index + 1))
const everyFolder = Object.keys(plan.testsOfFolder).map(folder => `src/${folder}/file.ts`)
const partWithout = (name: string) => 1 + parts.findIndex(({ names }) => !names.includes(name))

test('--all runs each test file once, itself or through npm test', () => {
  const own = all.filter(name => name.endsWith('.test.ts'))
  const existing = [...new Glob('test/**/*.test.ts').scanSync({ cwd: root })]
  expect([...files.source, ...files.smoke, ...own].sort()).toEqual(existing.sort())
})

test('the parts together run what --all runs', () => {
  expect(new Set(parts.flatMap(part => part.names))).toEqual(new Set(all))
})

test('every part has npm test, the checks and the listed tests, and has time to spare', () => {
  const checks = ['npm test', 'npm run types', 'npm run lint']
  const wanted = [...checks, ...Object.values(plan.inEveryRun).flat()]
  for (const { names, jobs } of parts) {
    expect(wanted.filter(name => !names.includes(name))).toEqual([])
    expect(secondsOf(jobs)).toBeLessThan(plan.budgets.ciJobs)
  }
})

test('the tables have a row for each folder of src, and only real paths and tests', () => {
  const top = readdirSync(join(root, 'src')).filter(name => !name.includes('.'))
  expect(top.filter(folder => !(folder in plan.testsOfFolder))).toEqual([])
  const folders = Object.keys(plan.testsOfFolder).map(folder => `src/${folder}`)
  const paths = [...folders, ...Object.keys(plan.testsOfPath), ...plan.costlyFiles]
  expect(paths.filter(path => !existsSync(join(root, path)))).toEqual([])
  const words = [plan.testsOfFolder, plan.testsOfPath].flatMap(Object.values).flat()
  expect(words.filter(word => !all.some(name => name.includes(word)))).toEqual([])
})

test.each([
  ['src/tls/new.ts', 'test/system/tls/acme.test.ts'],
  ['src/tls/new.ts', 'test/tls/https.test.ts'],
  ['src/logs/new.ts', 'test/e2e/syslog.test.ts'],
  ['test/system/docs.test.ts', 'test/system/docs.test.ts'],
  ['test/deploy/gated-service.ts', 'test/deploy/lock.test.ts'],
  ['docs/fn/contract.md', 'test/system/docs.test.ts'],
])('a change of %s adds %s', (path, name) => {
  const { names } = planOf(partWithout(name), [path])
  expect(names.filter(one => one === name)).toEqual([name])
})

test('a change of every folder fills the budget, and the commit chooses what is postponed', () => {
  const changedTest = 'test/system/docs.test.ts'
  const [part, paths] = [partWithout(changedTest), [...everyFolder, changedTest]]
  const { jobs, names, postponed } = planOf(part, paths)
  expect(secondsOf(jobs)).toBeWithin(plan.budgets.ciJobs - 10, plan.budgets.ciJobs + 0.01)
  expect(names).toContain(changedTest)
  expect(postponed).not.toBeEmpty()
  expect(postponed.filter(name => names.includes(name))).toEqual([])
  expect(planOf(part, paths, 'b2').names).not.toEqual(names)
  expect(planOf('all', paths).postponed).toEqual([])
})

test.each([
  [['README.md', 'docs/images/console.png', 'scripts/release/results.json'], true, 'documents'],
  [['README.md'], false, 2],
  [['README.md', 'src/main.ts'], true, 2],
  [['test/fixtures/page.md'], true, 2],
  [[], true, 2],
] as const)('the scope of %j, if complete is %p, is %p', (paths, isComplete, scope) => {
  expect(scopeOf({ commit: '1', paths, isComplete })).toBe(scope)
})

test('a change of documents runs only their tests', () => {
  const { names } = planOf('documents', ['docs/recipes/django.md', 'CHANGELOG.md'])
  expect(names.slice(1).sort()).toEqual([
    'shared/released',
    'test/system/recipes/django.test.ts',
    'test/system/upgrade/changelog.test.ts',
  ])
  const readers = ['test/docs.test.ts', 'test/generated-docs.test.ts', 'test/tidy.test.ts']
  const change = { commit: 'a1', paths: [], isComplete: true }
  const only = { ...files, source: ['test/raft/paper.test.ts', ...readers] }
  const { steps } = planCi('documents', change, only, { prefix: [], bun: [] })
  expect(steps[0]?.jobs.map(job => job.name)).toEqual(['test/docs.test.ts and 2 more'])
})

test('a file is a binary test if it imports a helper that starts the binary', () => {
  expect(files.binary).toContain('test/cli/argument-bytes.test.ts')
  expect(files.binary).toContain('test/uptime/no-quorum.test.ts')
  expect(files.source).toContain('test/raft/paper.test.ts')
})
