/**
 * Injects faults into real processes, each in its own namespaces. Needs root and a built
 * `dist/fnd`.
 *
 * `npm run chaos -- [--rounds N] [--nodes 3,5] [--seed S] [--only TEXT]` writes and reads during
 * rounds of faults (those whose name contains TEXT), and checks that every bundle and large body
 * stays on a majority of the voters. A failing history is saved to a file.
 *
 * `--redis` takes the same options, and checks the histories of Redis clients for linearizability.
 *
 * `--calls [--rate N] [--notice-ms N]` calls functions during the faults, and reports the outcomes
 * by cause. Exits with 1 if a call failed that should have succeeded.
 *
 * `--rolling [--rate N]` restarts the nodes one at a time while functions are called. Exits with 1
 * if a call failed or waited for a cold start. With `--from COMMIT` the nodes begin on that
 * release, and a cold start is allowed.
 *
 * `--apps` writes to a web service's volume, its Redis and its queue during the faults of
 * `--calls`. Exits with 1 if an acknowledged write is missing.
 *
 * `--queue [--count N] [--rate N]` queues 100,000 calls while nodes are killed, partitioned and
 * paused. Exits with 1 if a call did not run, ran under another id, or is still queued.
 */

import { parseArgs } from 'node:util'
import { runAppRounds } from '../test/system/chaos/calls/apps.ts'
import { faultNames as callFaultNames } from '../test/system/chaos/calls/faults.ts'
import { runQueueRounds } from '../test/system/chaos/calls/queued.ts'
import { rollingRestart } from '../test/system/chaos/calls/rolling.ts'
import { runCallRounds, startCluster } from '../test/system/chaos/calls/rounds.ts'
import { describe } from '../test/system/chaos/calls/verdict.ts'
import { Cluster } from '../test/system/chaos/member.ts'
import { faultNames } from '../test/system/chaos/nemesis.ts'
import { runRedisRounds } from '../test/system/chaos/redis.ts'
import { describeRounds, runRounds } from '../test/system/chaos/rounds.ts'
import { binaryOf, releaseOf } from '../test/system/upgrade/releases.ts'

const { values } = parseArgs({
  options: {
    apps: { type: 'boolean', default: false },
    from: { type: 'string' },
    calls: { type: 'boolean', default: false },
    queue: { type: 'boolean', default: false },
    redis: { type: 'boolean', default: false },
    count: { type: 'string', default: '100000' },
    rolling: { type: 'boolean', default: false },
    rounds: { type: 'string', default: '100' },
    nodes: { type: 'string', default: '3,5' },
    seed: { type: 'string', default: String(Math.floor(Math.random() * 2 ** 31)) },
    only: { type: 'string', default: '' },
    rate: { type: 'string', default: '300' },
    'notice-ms': { type: 'string', default: '0' },
  },
})
const seed = Number(values.seed)
const rounds = Number(values.rounds)
const isSelected = (name: string): boolean => name.includes(values.only)
const log = (line: string): void => console.log(line)

async function runWrites(cluster: Cluster, nodes: number): Promise<string> {
  const report = await runRounds(cluster, rounds, seed, faultNames.filter(isSelected), log)
  return describeRounds(report, nodes)
}

async function runRedis(cluster: Cluster, nodes: number): Promise<string> {
  const count = await runRedisRounds(cluster, rounds, seed, faultNames.filter(isSelected), log)
  return `${nodes} nodes, ${rounds} rounds: ${count} Redis commands acknowledged, all linearizable`
}

async function runCalls(cluster: Cluster, nodes: number): Promise<string> {
  const names = callFaultNames.filter(isSelected)
  const noticeMs = Number(values['notice-ms'])
  const rate = Number(values.rate)
  const verdict = await runCallRounds(cluster, { rounds, seed, rate, names, noticeMs, log })
  if (verdict.violations.size > 0) process.exitCode = 1
  return `${nodes} nodes, ${rounds} rounds: ${describe(verdict)}`
}

async function runRolling(cluster: Cluster, nodes: number): Promise<string> {
  const verdict = await rollingRestart(cluster, Number(values.rate))
  const coldStarts = values.from === undefined ? verdict.coldStarts : 0
  if (verdict.violations.size + coldStarts > 0) process.exitCode = 1
  return `restart of ${nodes} nodes: ${describe(verdict)}`
}

async function runQueued(cluster: Cluster, nodes: number): Promise<string> {
  const options = { calls: Number(values.count), rounds: 6, rate: Number(values.rate), seed, log }
  const { accepted, repeated, faults } = await runQueueRounds(cluster, options)
  if (Object.values(faults).some(count => count !== 0)) process.exitCode = 1
  return `${nodes} nodes: ${accepted} accepted, ${repeated} repeated, ${JSON.stringify(faults)}`
}

async function runApps(cluster: Cluster, nodes: number): Promise<string> {
  const names = callFaultNames.filter(isSelected)
  const count = await runAppRounds(cluster, { rounds, seed, names, log })
  return `${nodes} nodes, ${rounds} rounds: ${count} writes acknowledged, none lost`
}

function chooseScenario(): (cluster: Cluster, nodes: number) => Promise<string> {
  if (values.queue) return runQueued
  if (values.rolling) return runRolling
  if (values.calls) return runCalls
  if (values.apps) return runApps
  return values.redis ? runRedis : runWrites
}

const runScenario = chooseScenario()
const hasCalls = values.queue || values.rolling || values.calls
const program = values.from === undefined ? undefined : await binaryOf(releaseOf(values.from))
const summaries: string[] = []
for (const nodes of values.nodes.split(',').map(Number)) {
  log(`${nodes} nodes, seed ${seed}`)
  await using cluster = await (hasCalls
    ? startCluster(nodes, seed, program)
    : Cluster.start(nodes, seed, {}, program))
  try {
    summaries.push(await runScenario(cluster, nodes))
  } catch (cause) {
    for (const member of cluster.members) log(JSON.stringify(await member.status()) ?? 'no status')
    log(`The nodes' logs are in ${cluster.saveLogs()}.`)
    throw cause
  }
}
log(`\n${summaries.join('\n')}`)
