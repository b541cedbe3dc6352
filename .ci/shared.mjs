/**
 * Runs the suites in ../shared, if that folder exists: etcd's scenarios for the Raft core, the
 * promises of released versions, sample functions and applications, single cases, and Redis
 * libraries. Ends with one line, `N passed, N failed`.
 *
 * `node .ci/shared.mjs [--install] CACHE`. With `--install`, it only installs the suites' packages.
 */
import { execFile, spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'

const shared = join(import.meta.dirname, '../../shared')
const root = join(import.meta.dirname, '..')
const binary = 'dist/fnd'

const isInstall = process.argv.includes('--install')
const cache = process.argv.slice(2).find(one => one !== '--install') ?? join(root, '.tmp/samples')
const zoo = ['--cache', join(cache, 'zoo')]
const shim = ['--', 'node', 'scripts/bun.mjs', 'test/raft/conformance/shim.ts']
const faultsCheck = folder => ({
  name: 'cases',
  program: 'run.mjs',
  args: [binary, '--cases', join(shared, 'faults', folder)],
})
// The pattern keeps the runner from taking the folder's README for a sample.
const apps = ['--cases', join(shared, 'apps'), '--only', '*-*', '--cache', join(cache, 'apps')]
const checks = [
  { name: 'raft-conformance', program: 'run.mjs', args: shim },
  { name: 'released', program: 'check.mjs', args: [binary] },
  { name: 'zoo', program: 'run.mjs', args: [binary, ...zoo] },
  { name: 'cases', program: 'run.mjs', args: [binary] },
  ...['background', 'input', 'containment', 'edge'].map(faultsCheck),
]
/** These two lists mostly wait, so they run beside the others. */
const serviceChecks = ['production', 'services'].map(faultsCheck)
const redisChecks = [
  { name: 'redis', program: 'run.mjs', args: [binary], wrapper: '.ci/redis.mjs' },
  { name: 'redis', program: 'cts.json', args: [binary], wrapper: '.ci/redis-cases.mjs' },
]
/** Runs alone: the runner gives each application a minute, and Sails needs half of that. */
const appsCheck = { name: 'zoo', program: 'run.mjs', args: [binary, ...apps, '--jobs', '1'] }

let passed = 0
let failed = 0

async function run({ name, program, args, wrapper = [] }) {
  const path = join(shared, name, program)
  if (!existsSync(path)) {
    failed += 1
    return console.log(`FAIL  ${name}: ${path} is missing`)
  }
  const startedMs = performance.now()
  const [error, stdout, stderr] = await new Promise(resolve => {
    const options = { cwd: root, maxBuffer: 2 ** 28 }
    const done = (...result) => resolve(result)
    execFile('node', [wrapper, path, args].flat(), options, done).stdin.end()
  })
  const seconds = Math.round((performance.now() - startedMs) / 1000)
  const lines = stdout.split('\n')
  const wrong = lines.filter(line => /^(WRONG|FAIL) /.test(line))
  const hasPassed = error === null && wrong.length === 0
  if (hasPassed) passed += 1
  else failed += 1
  const summary = lines.findLast(line => line.trim() !== '') ?? stderr.trim().slice(-2000)
  console.log(`${hasPassed ? 'ok   ' : 'FAIL '} ${name}: ${summary}, ${seconds} s`)
  for (const line of wrong) console.log(`  ${line}`)
  if (!hasPassed && wrong.length === 0)
    console.log(`${stdout.slice(-4000)}\n${stderr.slice(-4000)}`)
}

async function runInOrder(checks) {
  for (const check of checks) await run(check)
}

/** Only saves time: a suite installs what is still missing, and reports any failure. */
function install() {
  const node = (program, ...args) => spawnSync('node', [join(shared, program), ...args])
  node('redis/run.mjs', '--install')
  // The runner fills its cache before it starts the server, which this binary is not.
  for (const args of [apps, zoo]) node('zoo/run.mjs', '/bin/false', ...args, '--jobs', '1')
}

if (isInstall) install()
else {
  if (existsSync(shared)) {
    await Promise.all([checks, serviceChecks, redisChecks].map(runInOrder))
    await run(appsCheck)
  } else console.log('There is no ../shared, so its suites were not run.')
  console.log(`${passed} passed, ${failed} failed`)
  process.exitCode = failed === 0 ? 0 : 1
}
