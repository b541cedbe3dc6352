/**
 * `npm run bench -- placement` replays a trace of real functions in simulated time, and compares
 * fnd's placement with other policies. It uses fnd's own pools and placement, and starts no
 * process.
 */
import { existsSync } from 'node:fs'
import { parseArgs } from 'node:util'
import { Cluster, chance, type Policy } from '../test/lb/cluster.ts'
import { quantile } from './figures.ts'
import { median, table } from './fnd.ts'
import { type Arrival, arrivalsOf, readTrace, type TracedFunction } from './placement-trace.ts'

const { positionals, values } = parseArgs({
  allowPositionals: true,
  options: {
    from: { type: 'string', default: '10' },
    hours: { type: 'string', default: '2' },
    nodes: { type: 'string', default: '2,5,20' },
  },
})
const path = positionals[0] ?? '../shared/traces/azure-2019-200.csv'
if (!existsSync(path)) {
  console.error(`There is no trace at ${path}: give its path as the argument.`)
  process.exit(1)
}

/** Memory and run times are divided by this. */
const scale = 10
/** A refused call counts as having waited for the whole wait timeout. */
const lostMs = 60_000
const unlimitedMb = 1e9

interface Outcome {
  readonly starts: number
  readonly meanMs: number
  readonly p99Ms: number
  readonly failed: number
  readonly hops: number
  readonly peakMb: number
}

/** fnlb's jump hash over its sorted nodes, including its integer division. */
function fnlbHome(hash: bigint, nodes: number): number {
  let key = hash
  let home = -1n
  for (let next = 0n; next < BigInt(nodes);) {
    home = next
    key = BigInt.asUintN(64, key * 2862933555777941757n + 1n)
    next = (home + 1n) * (2n ** 31n / (key >> 33n) + 1n)
  }
  return Number(home)
}

function fnlbPolicy(nodes: number): Policy {
  const homes = new Map<string, number>()
  return ({ fn }) => {
    const home = homes.get(fn.id) ?? fnlbHome(BigInt(Bun.hash(fn.id)), nodes)
    homes.set(fn.id, home)
    return home
  }
}

function roundRobin(nodes: number): Policy {
  let turn = 0
  return () => {
    turn += 1
    return turn % nodes
  }
}

const policies: readonly (readonly [string, (nodes: number) => Policy | undefined])[] = [
  ['fnd', () => undefined],
  ['round robin', roundRobin],
  ['random', () => call => call.from],
  ['fnlb', fnlbPolicy],
]

interface Run {
  readonly nodes: number
  readonly cpus: number
  readonly memoryMb: number
  readonly policy: Policy | undefined
}

function simulate(arrivals: readonly Arrival[], run: Run): Outcome {
  // Every policy gets the same sequence of start times, from 50 to 150 ms.
  let start = 0
  const startMs = () => {
    start = (start + 0.618034) % 1
    return 50 + 100 * start
  }
  const cluster = new Cluster({ ...run, startMs })
  let peakMb = 0
  const next = (index: number) => {
    const arrival = arrivals[index]
    if (arrival === undefined) return
    cluster.agenda.add(arrival.atMs, () => {
      const { fn, runMs, from } = arrival
      cluster.arrive(fn, runMs, Math.floor(from * run.nodes))
      if (index % 64 === 0) {
        const usedMb = cluster.nodes.map(node => run.memoryMb - node.pool.load(0).memoryMbFree)
        peakMb = Math.max(
          peakMb,
          usedMb.reduce((sum, one) => sum + one, 0),
        )
      }
      next(index + 1)
    })
  }
  next(0)
  cluster.agenda.run((arrivals.at(-1)?.atMs ?? 0) + 2 * lostMs)
  const waits = cluster.waits.concat(Array(cluster.failed).fill(lostMs))
  return {
    starts: cluster.starts,
    meanMs: waits.reduce((sum, one) => sum + one, 0) / waits.length,
    p99Ms: quantile(waits, 0.99),
    failed: cluster.failed,
    hops: cluster.forwarded / waits.length,
    peakMb,
  }
}

function row(name: string, outcome: Outcome, one: Outcome): (string | number)[] {
  const { starts, meanMs, p99Ms, failed, hops } = outcome
  const forwardedShare = hops === 0 ? '' : `${Math.round(100 * hops)} %`
  return [name, starts, (starts / one.starts).toFixed(2), meanMs, p99Ms, failed, forwardedShare]
}

function compare(
  title: string,
  trace: readonly TracedFunction[],
  given: { readonly concurrency: number; readonly nodes: number; readonly share?: number },
): void {
  const { concurrency, nodes, share } = given
  const arrivals = arrivalsOf(trace, {
    concurrency,
    scale,
    fromMinute: 60 * Number(values.from),
    minutes: 60 * Number(values.hours),
  })
  const alone = { nodes: 1, cpus: 2 * nodes, policy: () => 0 }
  let one = simulate(arrivals, { ...alone, memoryMb: unlimitedMb })
  let memoryMb = unlimitedMb
  if (share !== undefined) {
    memoryMb = Math.round((share * one.peakMb) / nodes)
    one = simulate(arrivals, { ...alone, memoryMb: memoryMb * nodes })
  }
  console.log(`\n${title}, ${nodes} nodes, ${arrivals.length} calls`)
  const heads = ['', 'cold starts', '× one machine', 'wait ms, mean', 'p99', 'refused', 'forwarded']
  const rows = [heads, row('one machine', one, one)]
  for (const [name, policyFor] of policies) {
    const run = { nodes, cpus: 2, memoryMb, policy: policyFor(nodes) }
    rows.push(row(name, simulate(arrivals, run), one))
  }
  table(rows)
}

/** Simulates one function that computes for 10 ms, so that cores are the limit, not memory. */
function compute(share: number): void {
  const nodes = 5
  const cpus = 2
  const rows: (string | number)[][] = [['', 'instances started', 'response ms, median', 'p99']]
  for (const [name, policyFor] of policies) {
    const cluster = new Cluster({ nodes, cpus, memoryMb: 8000, policy: policyFor(nodes) })
    const size = { memoryMb: 128, concurrency: 100, startMs: 50, idleTimeoutMs: 30_000 }
    const fn = { id: 'computes', ...size, computes: true }
    const everyMs = 10 / (share * nodes * cpus)
    const next = () => {
      cluster.arrive(fn, 10, Math.floor(chance() * nodes))
      cluster.agenda.after(-Math.log(1 - chance()) * everyMs, next)
    }
    cluster.agenda.after(1, next)
    cluster.agenda.run(10_000)
    cluster.times.length = 0
    cluster.agenda.run(40_000)
    rows.push([name, cluster.starts, median(cluster.times), quantile(cluster.times, 0.99)])
  }
  console.log(`\nA function that computes for ${100 * share} % of all cores, ${nodes} nodes`)
  table(rows)
}

const trace = readTrace(path)
for (const nodes of values.nodes.split(',').map(Number)) {
  compare('JavaScript, 100 calls an instance, enough memory', trace, { concurrency: 100, nodes })
}
const tight = { concurrency: 100, nodes: 5, share: 0.6 }
compare('The same with 60 % of the memory that one machine takes', trace, tight)
compare('One call an instance, enough memory', trace, { concurrency: 1, nodes: 5 })
compute(0.3)
compute(0.8)
