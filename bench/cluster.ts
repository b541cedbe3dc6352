/**
 * Compares durable writes of 256-byte values: three members of fnd with three of etcd, and one fnd
 * with one etcd and with plain LMDB. All run on loopback and one file system, with default
 * settings. The sides alternate in each round, and the medians are printed.
 *
 * npm run bench -- cluster [--rounds N] [--seconds S] [--clients 1,64,256]
 *   [--parts cluster,distant,single]: `distant` has a round trip of 10 ms between the members
 *   [--leaders-only]: leaves out the sides other than the two leaders
 *   [--plain-peers]: no TLS between etcd's members; fnd always uses it
 *
 * One compiled load generator (pump.c) drives all sides, so its cost is the same for each. etcd is
 * measured over its JSON gateway and over gRPC, which is faster: once with a connection per client,
 * as for fnd, and once with all clients on one connection, which saves etcd system calls. Writes go
 * to the leader, and in a second run to all members; a single client uses another member in each
 * round. etcd's revision and fnd's applied index confirm that every acknowledged write was applied.
 * A probe flushes a file on the same disk throughout, to show rounds in which the disk stalled.
 * Needs Debian's `etcd-server` and the libc headers.
 */

import { parseArgs } from 'node:util'
import { freePort } from '../test/launcher.ts'
import { DiskProbe } from './disk-probe.ts'
import { Etcd, putOverGrpc, putOverHttp } from './etcd.ts'
import { type Figure, printFigures } from './figures.ts'
import { cpuUs, median, table } from './fnd.ts'
import type { PutsResult } from './lmdb-puts.ts'
import { BenchCluster, preparePut } from './members.ts'
import { type Pump, runPump } from './pump.ts'

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '3' },
    clients: { type: 'string', default: '1,64,256' },
    parts: { type: 'string', default: 'cluster,distant,single' },
    'leaders-only': { type: 'boolean', default: false },
    'plain-peers': { type: 'boolean', default: false },
  },
})
const rounds = Number(values.rounds)
const durationMs = Number(values.seconds) * 1000
const clientCounts = values.clients.split(',').map(Number)
const valueBytes = 256
const warmUpClients = 64
const warmUpMs = 15_000
/** A second warm-up with the measured number of clients, which takes other code paths. */
const warmUpAgainMs = 8000

interface Measured {
  readonly perSecond: number
  readonly p50Ms: number
  readonly p99Ms: number
  readonly errors: number
  /** CPU time of the servers for each write. */
  readonly cpuUsPerWrite: number
}

interface Side {
  readonly name: string
  readonly run: (clients: number, forMs?: number) => Promise<Measured>
}

type PumpOf = (clients: number) => Promise<Omit<Pump, 'durationMs'>>

/** `countWrites` returns the servers' own count of writes, to check their acknowledgements. */
function pumpedSide(
  name: string,
  pids: readonly number[],
  pump: PumpOf,
  countWrites?: () => Promise<number>,
): Side {
  const cpu = () => pids.reduce((sum, pid) => sum + cpuUs(pid), 0)
  return {
    name,
    async run(clients, forMs = durationMs) {
      const [beforeUs, writtenBefore] = [cpu(), (await countWrites?.()) ?? 0]
      const result = await runPump({ ...(await pump(clients)), durationMs: forMs })
      const acknowledged = (result.perSecond * forMs) / 1000
      // The server's count includes the writes of the warm-up.
      const count = countWrites === undefined ? Number.NaN : (await countWrites()) - writtenBefore
      if (count < acknowledged - 1) {
        throw new Error(`${name} acknowledged more writes than it applied`)
      }
      return { ...result, cpuUsPerWrite: (cpu() - beforeUs) / count }
    },
  }
}

interface Row {
  readonly name: string
  readonly perSecond: number
  readonly p99Ms: number
}

/** Runs until the JIT has compiled the hot paths, as after some minutes in service. */
async function warmUp(sides: readonly Side[]): Promise<void> {
  for (const side of sides) await side.run(warmUpClients, warmUpMs)
}

interface Round extends Measured {
  /** The disk probe's longest flush during the round. */
  readonly flushMs: number
}

/** Runs the sides alternately, and prints a table with ratios to the first. */
async function compare(sides: readonly Side[], clients: number): Promise<Row[]> {
  for (const side of sides) await side.run(clients, warmUpAgainMs)
  await using probe = await DiskProbe.start()
  const all = new Map<Side, Round[]>(sides.map(side => [side, []]))
  for (let round = 0; round < rounds; round += 1) {
    for (const side of sides) {
      const fromMs = performance.now()
      const measured = await side.run(clients)
      all.get(side)?.push({ ...measured, flushMs: probe.longestMs(fromMs, performance.now()) })
    }
  }
  const rows = [...all].map(([{ name }, runs]) => ({
    name,
    perSecond: median(runs.map(run => run.perSecond)),
    p50Ms: median(runs.map(run => run.p50Ms)),
    p99Ms: median(runs.map(run => run.p99Ms)),
    cpu: median(runs.map(run => run.cpuUsPerWrite)),
    errors: runs.reduce((sum, run) => sum + run.errors, 0),
    flushMs: median(runs.map(run => run.flushMs)),
  }))
  const base = rows[0]
  console.log(`\n${clients} client${clients === 1 ? '' : 's'}`)
  table([
    ['', 'writes/s', 'ratio', 'p50 ms', 'p99 ms', 'ratio', 'CPU µs/write', 'errors', 'flush ms'],
    ...rows.map(row => [
      row.name,
      row.perSecond,
      row.perSecond / (base?.perSecond ?? 1),
      row.p50Ms,
      row.p99Ms,
      row.p99Ms / (base?.p99Ms ?? 1),
      row.cpu,
      row.errors,
      row.flushMs,
    ]),
  ])
  return rows
}

const figures: Figure[] = []

function addFigures(rows: readonly Row[], name: string, base: string, clients: number): void {
  const [ours, theirs] = [name, base].map(wanted => rows.find(row => row.name === wanted))
  if (ours === undefined || theirs === undefined) return
  const words = `${name} to ${base}, ${clients} clients`
  const [perSecond, p99] = [ours.perSecond / theirs.perSecond, ours.p99Ms / theirs.p99Ms]
  figures.push({ name: `writes/s of ${words}`, value: perSecond, unit: 'ratio' })
  figures.push({ name: `p99 of ${words}`, value: p99, unit: 'ratio', isLowerBetter: true })
}

/** All ports, rotated by one for each run. */
function rotatePorts(ports: readonly number[]): () => Promise<readonly number[]> {
  let runs = 0
  return async () => {
    const first = runs++ % ports.length
    return [...ports.slice(first), ...ports.slice(0, first)]
  }
}

async function compareClusters(roundTripMs: number): Promise<void> {
  await using etcd = await Etcd.start(3, !values['plain-peers'], roundTripMs)
  await using fnd = await BenchCluster.start(3, {}, roundTripMs)
  const put = await preparePut(await fnd.leader(), valueBytes)
  const fndPids = fnd.members.map(member => member.pid)
  const applied = async () => (await (await fnd.leader()).status())?.applied_index ?? 0
  const revision = () => etcd.revision()
  const etcdLeader = async () => [(await etcd.leaderPort()) ?? 0]
  const etcdSide = (name: string, pump: PumpOf) =>
    pumpedSide(`etcd, ${name}`, etcd.pids, pump, revision)
  const fndSide = (name: string, ports: () => Promise<readonly number[]>) => {
    const pump: PumpOf = async connections => ({ ports: await ports(), connections, request: put })
    return pumpedSide(`fnd, ${name}`, fndPids, pump, applied)
  }
  const anyOfEtcd = rotatePorts(etcd.ports)
  const grpc = (streams: number) => putOverGrpc('bench', valueBytes, streams)
  const leader = roundTripMs > 0 ? `leader, ${roundTripMs} ms apart` : 'leader'
  const leaders = [
    etcdSide(leader, async connections => ({
      ports: await etcdLeader(),
      connections,
      request: grpc(1),
    })),
    fndSide(leader, async () => [(await fnd.leader()).port]),
  ]
  const others = [
    etcdSide('leader, one connection', async connections => ({
      ports: await etcdLeader(),
      connections,
      request: grpc(connections),
    })),
    etcdSide('all members', async connections => ({
      ports: await anyOfEtcd(),
      connections,
      request: grpc(1),
    })),
    etcdSide('leader, JSON gateway', async connections => ({
      ports: await etcdLeader(),
      connections,
      request: putOverHttp('bench', valueBytes),
    })),
    fndSide('all members', rotatePorts(fnd.ports)),
  ]
  const sides = roundTripMs > 0 || values['leaders-only'] ? leaders : [...leaders, ...others]
  console.log('\nThree members each, flushed, on this machine')
  await warmUp(sides)
  for (const clients of clientCounts) {
    const rows = await compare(sides, clients)
    addFigures(rows, `fnd, ${leader}`, `etcd, ${leader}`, clients)
    addFigures(rows, 'fnd, leader', 'etcd, leader, one connection', clients)
    addFigures(rows, 'fnd, leader', 'etcd, leader, JSON gateway', clients)
    addFigures(rows, 'fnd, all members', 'etcd, all members', clients)
  }
}

const lmdbProgram = `${import.meta.dir}/lmdb-puts.ts`

function lmdbSide(name: string, mode: 'each' | 'batch'): Side {
  return {
    name,
    async run(clients) {
      const args = [process.execPath, lmdbProgram, mode, String(clients), String(durationMs)]
      const child = Bun.spawn(args, { stdin: 'ignore', stdout: 'pipe', stderr: 'inherit' })
      const { perSecond, p99Ms } = JSON.parse(await new Response(child.stdout).text()) as PutsResult
      const unknown = Number.NaN
      return { perSecond, p99Ms, p50Ms: unknown, errors: 0, cpuUsPerWrite: unknown }
    },
  }
}

async function compareSingle(): Promise<void> {
  await using fnd = await BenchCluster.start(1)
  await using etcd = await Etcd.start(1)
  const request = await preparePut(fnd.first, valueBytes)
  const port = await freePort()
  const server = Bun.spawn([process.execPath, lmdbProgram, 'serve', String(port)], {
    stdin: 'ignore',
    stdout: 'inherit',
    stderr: 'inherit',
  })
  while (!(await fetch(`http://127.0.0.1:${port}`, { method: 'PUT', body: '{}' }).catch(() => 0))) {
    await Bun.sleep(10)
  }
  const applied = async () => (await fnd.first.status())?.applied_index ?? 0
  const pump = (ports: number[]) => async (connections: number) => ({ ports, connections, request })
  const sides = [
    lmdbSide('LMDB, a transaction each', 'each'),
    lmdbSide('LMDB, in batches, no server', 'batch'),
    pumpedSide('LMDB, in batches, HTTP', [server.pid], pump([port])),
    pumpedSide('fnd', [fnd.first.pid], pump([fnd.first.port]), applied),
    pumpedSide(
      'etcd',
      etcd.pids,
      async connections => ({
        ports: etcd.ports,
        connections,
        request: putOverGrpc('bench', valueBytes, 1),
      }),
      () => etcd.revision(),
    ),
  ]
  console.log('\nOne node, one etcd, and LMDB on the same disk')
  await warmUp(sides)
  for (const clients of clientCounts) {
    const rows = await compare(sides, clients)
    const [each, batch, http, ours] = rows.map(row => row.perSecond)
    const ratio = (name: string, base = Number.NaN) =>
      figures.push({
        name: `writes/s of fnd, one node, to ${name}, ${clients} clients`,
        value: (ours ?? 0) / base,
        unit: 'ratio',
        targetMin: 0.7,
      })
    ratio('LMDB, a transaction each', each)
    ratio('LMDB, in batches, HTTP', http)
    ratio('LMDB, in batches, no server', batch)
    addFigures(rows, 'fnd', 'etcd', clients)
  }
  server.kill('SIGTERM')
  await server.exited
}

const parts = values.parts.split(',')
if (parts.includes('cluster')) await compareClusters(0)
if (parts.includes('distant')) await compareClusters(10)
if (parts.includes('single')) await compareSingle()
console.log('')
printFigures(figures)
