/**
 * Faults on real processes, each on a machine of its own; needs root and the built `dist/fnd`.
 *
 * `npm run chaos -- [--rounds N] [--nodes 3,5] [--seed S] [--only TEXT]` writes and reads through
 * rounds of faults (those whose name holds the text). A failing history is kept in a file.
 * `--calls [--rate N] [--notice-ms N]` calls functions meanwhile, and tells by cause what became
 * of each call. Ends with 1 when a call failed that should not have.
 * `--rolling [--rate N]` restarts one node after the other while functions are called. Ends with 1
 * when a call failed, or waited for a cold start.
 * `--queue [--count N] [--rate N]` queues 100,000 calls while nodes are killed, cut off and paused.
 * Ends with 1 when one did not run, ran under another id, or is left over.
 */

import { parseArgs } from 'node:util'
import { faultNames as callFaultNames } from '../test/cluster-e2e/calls/faults.ts'
import { runQueueRounds } from '../test/cluster-e2e/calls/queued.ts'
import { rollingRestart } from '../test/cluster-e2e/calls/rolling.ts'
import { runCallRounds, startCluster } from '../test/cluster-e2e/calls/rounds.ts'
import { describe } from '../test/cluster-e2e/calls/verdict.ts'
import { Cluster } from '../test/cluster-e2e/member.ts'
import { faultNames } from '../test/cluster-e2e/nemesis.ts'
import { describeRounds, runRounds } from '../test/cluster-e2e/rounds.ts'

const { values } = parseArgs({
  options: {
    calls: { type: 'boolean', default: false },
    queue: { type: 'boolean', default: false },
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
const isChosen = (name: string): boolean => name.includes(values.only)
const say = (line: string): void => console.log(line)

async function writes(cluster: Cluster, nodes: number): Promise<string> {
  const report = await runRounds(cluster, rounds, seed, faultNames.filter(isChosen), say)
  return describeRounds(report, nodes)
}

async function calls(cluster: Cluster, nodes: number): Promise<string> {
  const names = callFaultNames.filter(isChosen)
  const noticeMs = Number(values['notice-ms'])
  const rate = Number(values.rate)
  const verdict = await runCallRounds(cluster, { rounds, seed, rate, names, noticeMs, say })
  if (verdict.faults.size > 0) process.exitCode = 1
  return `${nodes} nodes, ${rounds} rounds: ${describe(verdict)}`
}

async function rolling(cluster: Cluster, nodes: number): Promise<string> {
  const verdict = await rollingRestart(cluster, Number(values.rate))
  if (verdict.faults.size + verdict.coldStarts > 0) process.exitCode = 1
  return `restart of ${nodes} nodes: ${describe(verdict)}`
}

async function queued(cluster: Cluster, nodes: number): Promise<string> {
  const options = { calls: Number(values.count), rounds: 6, rate: Number(values.rate), seed, say }
  const { accepted, repeated, faults } = await runQueueRounds(cluster, options)
  if (Object.values(faults).some(count => count !== 0)) process.exitCode = 1
  return `${nodes} nodes: ${accepted} accepted, ${repeated} repeated, ${JSON.stringify(faults)}`
}

const play = values.queue ? queued : values.rolling ? rolling : values.calls ? calls : writes
const summaries: string[] = []
for (const nodes of values.nodes.split(',').map(Number)) {
  say(`${nodes} nodes, seed ${seed}`)
  await using cluster = await (play === writes ? Cluster.start : startCluster)(nodes, seed)
  summaries.push(await play(cluster, nodes))
}
say(`\n${summaries.join('\n')}`)
