/**
 * Measures how long no write succeeds after `kill -9` of the leader, and during a leadership
 * transfer, for three members of fnd and of etcd with default settings. After a kill, a client
 * tries all members every 10 ms, until a write that started after the kill succeeds. During a
 * transfer, one client per member writes continuously, and the result is the longest gap between
 * successes that overlaps the transfer. A probe flushes a file on the same disk throughout, because
 * no member can commit while the disk stalls.
 *
 * npm run bench -- failover [--trials N] [--sides fnd,etcd]
 */
import { parseArgs } from 'node:util'
import { DiskProbe } from './disk-probe.ts'
import { Etcd } from './etcd.ts'
import { printFigures, quantile } from './figures.ts'
import { median, table } from './fnd.ts'
import { BenchCluster } from './members.ts'

const { values } = parseArgs({
  options: {
    trials: { type: 'string', default: '50' },
    sides: { type: 'string', default: 'fnd,etcd' },
  },
})
const trials = Number(values.trials)
const tryEveryMs = 10
const tryTimeoutMs = 1000
/** A longer flush counts as a disk stall; a normal one takes half a millisecond. */
const steadyFlushMs = 20
/** Time for the cluster to settle between trials. */
const restMs = 1000

/** Writes through one member. Resolves to whether the write was acknowledged. */
type Write = (member: number) => Promise<boolean>

interface Outage {
  readonly ms: number
  /** The disk probe's longest flush during the outage. */
  readonly flushMs: number
}

interface Side {
  readonly name: string
  readonly members: number
  readonly write: Write
  readonly leader: () => Promise<number>
  readonly kill: (member: number) => Promise<void>
  /** Restarts the member, and resolves when all members have caught up. */
  readonly revive: (member: number) => Promise<void>
  readonly transfer: () => Promise<void>
}

async function tryWrite(url: string, init: RequestInit): Promise<boolean> {
  try {
    const response = await fetch(url, { ...init, signal: AbortSignal.timeout(tryTimeoutMs) })
    await response.arrayBuffer()
    return response.ok
  } catch {
    // The request was refused, reset or timed out; the client retries.
    return false
  }
}

async function outageOfKill(side: Side): Promise<number> {
  const victim = await side.leader()
  const done = Promise.withResolvers<number>()
  // Not awaited, because real clients do not know about the kill.
  void side.kill(victim)
  const killedMs = performance.now()
  const timer = setInterval(() => {
    for (let member = 0; member < side.members; member += 1) {
      void side.write(member).then(isDone => isDone && done.resolve(performance.now()))
    }
  }, tryEveryMs)
  const endMs = await done.promise
  clearInterval(timer)
  await side.revive(victim)
  return endMs - killedMs
}

async function outageOfTransfer(side: Side, probe: DiskProbe): Promise<Outage> {
  const successes: number[] = []
  let isOver = false
  const client = async (member: number) => {
    while (!isOver) {
      if (await side.write(member)) successes.push(performance.now())
      else await Bun.sleep(tryEveryMs)
    }
  }
  const clients = Array.from({ length: side.members }, (_, member) => client(member))
  await Bun.sleep(restMs / 2)
  const fromMs = performance.now()
  await side.transfer()
  const untilMs = performance.now()
  await Bun.sleep(restMs / 2)
  isOver = true
  await Promise.all(clients)
  // A busy machine makes gaps at other times too.
  const gaps = successes
    .map((ms, i) => ({ fromMs: successes[i - 1] ?? ms, untilMs: ms }))
    .filter(gap => gap.untilMs >= fromMs && gap.fromMs <= untilMs)
  const [longest] = gaps.sort((x, y) => y.untilMs - y.fromMs - (x.untilMs - x.fromMs))
  if (longest === undefined) throw new Error('no write succeeded after the transfer')
  return {
    ms: longest.untilMs - longest.fromMs,
    flushMs: probe.longestMs(longest.fromMs, longest.untilMs),
  }
}

async function fndSide(cluster: BenchCluster): Promise<Side> {
  const { members } = cluster
  const created = await cluster.first.api('POST', '/v2/apps', { name: 'bench', config: { v: '' } })
  const { id } = (await created.json()) as { id: string }
  const { token } = cluster.first
  const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json' }
  let written = 0
  return {
    name: 'fnd',
    members: members.length,
    write: member => {
      const body = JSON.stringify({ config: { v: `${++written}` } })
      return tryWrite(`${members[member]?.url}/v2/apps/${id}`, { method: 'PUT', headers, body })
    },
    leader: async () => members.indexOf(await cluster.leader()),
    kill: async member => members[member]?.kill(),
    revive: async member => {
      members[member]?.spawn()
      await members[member]?.waitUntilHealthy()
      await cluster.waitUntilConverged()
    },
    transfer: async () => {
      const response = await cluster.first.api('POST', '/fnd/v1/nodes/transfer', {})
      if (!response.ok) throw new Error(`leadership transfer failed: ${await response.text()}`)
    },
  }
}

function etcdSide(etcd: Etcd): Side {
  const key = Buffer.from('bench').toString('base64')
  let written = 0
  return {
    name: 'etcd',
    members: etcd.ports.length,
    write: member => {
      const value = Buffer.from(`${++written}`).toString('base64')
      const body = JSON.stringify({ key, value })
      return tryWrite(`http://127.0.0.1:${etcd.ports[member]}/v3/kv/put`, { method: 'POST', body })
    },
    leader: async () => etcd.ports.indexOf((await etcd.leaderPort()) ?? 0),
    kill: member => etcd.kill(member),
    revive: member => etcd.revive(member),
    transfer: () => etcd.transfer(),
  }
}

await using stack = new AsyncDisposableStack()
const probe = stack.use(await DiskProbe.start())
const sides: Side[] = []
for (const name of values.sides.split(',')) {
  if (name === 'fnd') sides.push(await fndSide(stack.use(await BenchCluster.start(3))))
  else sides.push(etcdSide(stack.use(await Etcd.start(3))))
}
const kills = new Map<Side, number[]>(sides.map(side => [side, []]))
const transfers = new Map<Side, Outage[]>(sides.map(side => [side, []]))
for (let trial = 0; trial < trials; trial += 1) {
  for (const side of sides) {
    kills.get(side)?.push(await outageOfKill(side))
    await Bun.sleep(restMs)
    transfers.get(side)?.push(await outageOfTransfer(side, probe))
  }
}
const steady = (outages: readonly Outage[]) =>
  outages.filter(({ flushMs }) => flushMs <= steadyFlushMs).map(({ ms }) => ms)
const row = (name: string, times: readonly number[]) => [
  name,
  median(times),
  quantile(times, 0.99),
  Math.max(...times),
  times.length,
]
const transferRows = [...transfers].flatMap(([{ name }, outages]) => [
  row(
    `${name}, planned transfer`,
    outages.map(({ ms }) => ms),
  ),
  row(
    'the longest flush of a file meanwhile',
    outages.map(({ flushMs }) => flushMs),
  ),
  row(`${name}, transfers without a flush over ${steadyFlushMs} ms`, steady(outages)),
])
console.log('Milliseconds without a successful write')
table([
  ['', 'p50', 'p99', 'longest', 'trials'],
  ...[...kills].map(([{ name }, times]) => row(`${name}, kill -9 of the leader`, times)),
  ...transferRows,
])
const ours = sides.find(({ name }) => name === 'fnd')
if (ours !== undefined) {
  const killsMs = quantile(kills.get(ours) ?? [], 0.99)
  const transfersMs = quantile(steady(transfers.get(ours) ?? []), 0.99)
  printFigures([
    { name: 'kill -9 of the leader, p99', value: killsMs, unit: 'ms', targetMax: 1500 },
    { name: 'planned transfer, steady disk, p99', value: transfersMs, unit: 'ms', targetMax: 100 },
  ])
}
