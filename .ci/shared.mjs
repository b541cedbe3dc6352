/**
 * Runs the suites in ../shared, if that folder exists: etcd's scenarios for the Raft core, the
 * promises of released versions, sample functions and applications, single cases, and Redis
 * libraries. Ends with one line, `N passed, N failed`.
 *
 * `node .ci/shared.mjs [--install]`. With `--install`, it only installs the suites' packages.
 */
import { execFile, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

const shared = join(import.meta.dirname, '../../shared')
const root = join(import.meta.dirname, '..')
const binary = 'dist/fnd'

process.env.npm_config_ignore_scripts = 'true'
process.env.PATH = `${join(import.meta.dirname, 'bin')}:${process.env.PATH}`

const isInstall = process.argv.includes('--install')
/** The runner sets a sample up again whenever its files change. */
const cache = '/var/cache/fnd-tests/samples'
const zoo = ['--cache', join(cache, 'zoo')]
const shim = ['--', 'node', 'scripts/bun.mjs', 'test/raft/conformance/shim.ts']
const faultsCheck = folder => ({
  name: 'cases',
  title: `faults/${folder}`,
  program: 'run.mjs',
  args: [binary, '--cases', join(shared, 'faults', folder)],
})
// The pattern keeps the runner from taking the folder's README for a sample.
const apps = ['--cases', join(shared, 'apps'), '--only', '*-*', '--cache', join(cache, 'apps')]
const ownNetworkScript = `ip link set lo up
  echo 40002 59999 > /proc/sys/net/ipv4/ip_local_port_range
  exec "$@"`
/** The lists run side by side. Only the first keeps the cores busy; the others mostly wait. */
const lists = [
  [
    { name: 'raft-conformance', program: 'run.mjs', args: shim },
    { name: 'redis', program: 'cts.json', args: [binary], wrapper: '.ci/redis-cases.mjs' },
    faultsCheck('input'),
    { name: 'cases', program: 'run.mjs', args: [binary] },
    faultsCheck('background'),
  ],
  ['production', 'offsite'].map(faultsCheck),
  ['services', 'edge', 'data'].map(faultsCheck),
  ['uptime', 'http', 'scaling'].map(faultsCheck),
  [
    { name: 'redis', program: 'run.mjs', args: [binary], wrapper: '.ci/redis.mjs' },
    ...['daily', 'volumes'].map(faultsCheck),
  ],
]
/** Runs alone: a function has 5 s to start, which NestJS misses on a fraction of a core. */
const zooCheck = { name: 'zoo', program: 'run.mjs', args: [binary, ...zoo] }
/** Runs alone: the runner gives each application a minute, and Sails needs a core for half of it. */
const appsCheck = { name: 'zoo', title: 'apps', program: 'run.mjs', args: [binary, ...apps] }
/** Runs alone: it counts fnd's CPU time during a request, which grows if its client starves. */
const containmentCheck = faultsCheck('containment')
/** Runs alone: its Docker daemon gets only 2 s to stop. */
const containersCheck = faultsCheck('containers')
/** Runs alone: it starts Docker daemons too, and one of its cases counts the free memory. */
const databasesCheck = faultsCheck('databases')
/** These run alone: they start Docker daemons too. */
const imageChecks = ['deploys', 'apart'].map(faultsCheck)
/**
 * It listens on ports below 40000 without checking that they are free, so it gets a network of its
 * own, in which outgoing connections use higher ports.
 */
const releasedCheck = {
  name: 'released',
  program: 'check.mjs',
  args: [binary],
  prefix: ['unshare', '--net', 'sh', '-ec', ownNetworkScript, 'sh'],
}

let passed = 0
let failed = 0
let countedTicks = 0

/** The CPU time of the suites that have exited since the last call. */
function takeCpuSeconds() {
  const [user, system] = readFileSync('/proc/self/stat', 'utf8').split(' ').slice(15, 17)
  const ticks = Number(user) + Number(system) - countedTicks
  countedTicks += ticks
  return Math.round(ticks / 100)
}

async function run({ name, title = name, program, args, wrapper = [], prefix = [] }) {
  const path = join(shared, name, program)
  if (!existsSync(path)) {
    failed += 1
    return console.log(`FAIL  ${name}: ${path} is missing`)
  }
  const startedMs = performance.now()
  const [error, stdout, stderr] = await new Promise(resolve => {
    const options = { cwd: root, maxBuffer: 2 ** 28 }
    const done = (...result) => resolve(result)
    const [command, ...words] = [prefix, 'node', wrapper, path, args].flat()
    execFile(command, words, options, done).stdin.end()
  })
  const seconds = Math.round((performance.now() - startedMs) / 1000)
  const time = `${seconds} s (${takeCpuSeconds()} s CPU)`
  const lines = stdout.split('\n')
  const wrong = lines.filter(line => /^(WRONG|FAIL) /.test(line))
  const hasPassed = error === null && wrong.length === 0
  if (hasPassed) passed += 1
  else failed += 1
  const summary = lines.findLast(line => line.trim() !== '') ?? stderr.trim().slice(-2000)
  console.log(`${hasPassed ? 'ok   ' : 'FAIL '} ${title}: ${summary}, ${time}`)
  for (const line of wrong) console.log(`  ${line}`)
  if (!hasPassed && wrong.length === 0)
    console.log(`${stdout.slice(-4000)}\n${stderr.slice(-4000)}`)
}

async function runInOrder(checks) {
  for (const check of checks) await run(check)
}

/** One run fills the cache at a time. A suite installs what is still missing, and reports failures. */
function install() {
  mkdirSync(cache, { recursive: true })
  const node = (program, ...args) =>
    spawnSync('flock', [cache, 'node', join(shared, program), ...args])
  node('redis/run.mjs', '--install')
  // The runner fills its cache before it starts the server, which this binary is not.
  for (const args of [apps, zoo]) node('zoo/run.mjs', '/bin/false', ...args, '--jobs', '1')
}

if (existsSync(shared)) install()
if (!isInstall) {
  const alone = [
    releasedCheck,
    containersCheck,
    databasesCheck,
    ...imageChecks,
    containmentCheck,
    zooCheck,
    appsCheck,
  ]
  if (existsSync(shared)) {
    await Promise.all(lists.map(runInOrder))
    await runInOrder(alone)
  } else {
    for (const { name, title = name, program } of [...lists.flat(), ...alone]) {
      console.log(`skip  ${title} (${program}): there is no ../shared`)
    }
  }
  console.log(`${passed} passed, ${failed} failed`)
  process.exitCode = failed === 0 ? 0 : 1
}
