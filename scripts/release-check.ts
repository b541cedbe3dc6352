/**
 * `npm run release:check` runs the steps of release/steps.ts that have not passed yet, one at a
 * time, and prints one table of all. `-- WORD...` instead runs those whose name contains a word,
 * passed or not. It exits with 0 only if every step that this machine can run has passed. Needs
 * root and an idle machine.
 *
 * `npm run explore` and `npm run bench:compare` run the other two lists of steps. Without words,
 * they repeat every step.
 *
 * The results are in release/results.json, which is committed, so that another machine can continue
 * the check. They outlast later commits of the same version, so that a small fix costs only the
 * steps that it can affect. The logs are in dist/release-check.
 */
import { closeSync, mkdirSync, openSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { $ } from 'bun'
import type { Figure } from '../bench/figures.ts'
import { table } from '../bench/fnd.ts'
import { version } from '../package.json' with { type: 'json' }
import { binaryOf, lastRelease } from '../test/system/upgrade/releases.ts'
import {
  dueSteps,
  type Outcome,
  outcomeOf,
  type ResultsFile,
  resultsOf,
  summaryOf,
  tableOf,
  withRelativePaths,
} from './release/results.ts'
import { compare, compareWithTarget } from './release/slowdown.ts'
import { comparingSteps, exploringSteps, releaseSteps, type Step } from './release/steps.ts'
import { prepareSystem } from './system-packages.ts'

const root = join(import.meta.dir, '..')
const runsPerBuild = 3
const resultsPath = 'scripts/release/results.json'
/** Documents and results are left out, because no step depends on them. */
const codePaths = ['.', ':!docs', ':!*.md', `:!${resultsPath}`]

function fail(message: string): never {
  console.error(message)
  process.exit(2)
}

async function committedHead(): Promise<string> {
  const changes = await $`git status --porcelain -- ${codePaths}`.cwd(root).text()
  if (changes !== '')
    fail(`Commit these changes first, so that the results are theirs:\n${changes}`)
  return (await $`git rev-parse --short HEAD`.cwd(root).text()).trim()
}

async function hasCodeChangedSince(commit: string): Promise<boolean> {
  const diff = $`git diff --quiet ${commit} HEAD -- ${codePaths}`.cwd(root).quiet().nothrow()
  return (await diff).exitCode !== 0
}

async function runScript(command: string, log: string, env = {}): Promise<Outcome> {
  const output = openSync(log, 'w')
  const child = Bun.spawn([process.execPath, ...command.split(' ')], {
    cwd: root,
    env: { ...process.env, ...env },
    stdio: ['ignore', output, output],
  })
  const code = await child.exited
  closeSync(output)
  return outcomeOf(code, readFileSync(log, 'utf8'), log)
}

/** The builds take turns, so that a change of the machine's speed affects both. */
async function runBenchmark(step: Step, headlines: RegExp, prefix: string): Promise<Outcome> {
  const { command, mustMeetTargets } = step
  const builds = mustMeetTargets ? (['current'] as const) : (['current', 'previous'] as const)
  const binaries = { current: join(root, 'dist/fnd'), previous: await binaryOf(lastRelease) }
  const figures = { current: [] as Figure[], previous: [] as Figure[] }
  for (let run = 1; run <= runsPerBuild; run += 1) {
    for (const build of builds) {
      const path = `${prefix}-${build}-${run}`
      const env = { FND_BENCH_BIN: binaries[build], FND_BENCH_FIGURES: `${path}.json` }
      const outcome = await runScript(command, `${path}.log`, env)
      if (!outcome.hasPassed) return outcome
      figures[build].push(...(await Bun.file(`${path}.json`).json()))
    }
  }
  const byName = (all: Figure[]) => Map.groupBy(all, ({ name }) => name)
  const previous = byName(figures.previous)
  const comparisons = [...byName(figures.current)]
    .filter(([name]) => headlines.test(name))
    .map(([name, runs]) =>
      mustMeetTargets ? compareWithTarget(runs) : compare(runs, previous.get(name) ?? []),
    )
  if (comparisons.length === 0) return { hasPassed: false, lines: [`no figure is ${headlines}`] }
  return {
    hasPassed: !comparisons.some(({ isSlower }) => isSlower),
    lines: comparisons.map(({ isSlower, text }) => (isSlower ? `SLOWER: ${text}` : text)),
  }
}

function runStep(step: Step, prefix: string): Promise<Outcome> {
  return step.headlines === undefined
    ? runScript(step.command, `${prefix}.log`)
    : runBenchmark(step, step.headlines, prefix)
}

const lists = new Map([
  ['release', releaseSteps],
  ['explore', exploringSteps],
  ['compare', comparingSteps],
])
const [list = '', ...words] = process.argv.slice(2)
const steps = lists.get(list) ?? fail(`The first argument must be one of: ${[...lists.keys()]}`)
const unknown = words.find(word => !steps.some(({ name }) => name.includes(word)))
if (unknown !== undefined) fail(`No step matches ${unknown}: ${steps.map(({ name }) => name)}`)
const commit = await committedHead()
const dir = join(root, 'dist/release-check', version)
const problem = await prepareSystem(['test/system/packages.txt', 'bench/packages.txt'])
if (problem !== undefined) fail(problem)
await $`${process.execPath} build.ts`.cwd(root)

mkdirSync(dir, { recursive: true })
const results = { ...resultsOf(await Bun.file(join(root, resultsPath)).json(), version) }

for (const step of dueSteps(steps, steps === releaseSteps ? results : {}, words)) {
  console.log(`${step.name}: ${step.command}`)
  const runs = (results[step.name]?.runs ?? 0) + 1
  const startedMs = performance.now()
  const outcome = await runStep(step, join(dir, `${step.name.replace('/', '-')}-${runs}`))
  const minutes = Math.ceil((performance.now() - startedMs) / 60_000)
  results[step.name] = { ...withRelativePaths(outcome, root), commit, runs, minutes }
  const file: ResultsFile = { version, steps: results }
  writeFileSync(join(root, resultsPath), `${JSON.stringify(file, null, 2)}\n`)
}

console.log()
table(tableOf(steps, results))
for (const earlier of new Set(Object.values(results).map(result => result.commit))) {
  if (!(await hasCodeChangedSince(earlier))) continue
  console.log(`The code has changed since ${earlier}. Repeat the steps that this can affect.`)
}
const { hasPassed, text } = summaryOf(steps, results)
console.log(`\n${text} Commit ${resultsPath} to keep the results. The logs are in ${dir}.`)
process.exit(hasPassed ? 0 : 1)
