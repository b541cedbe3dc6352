/**
 * Checks that load does not delay heartbeats, on three members with a large state. It reports the
 * longest heartbeat gap in any member's `/metrics`, and any elections: when idle, when saturated
 * with calls, and while also sending a snapshot to a wiped follower. It also reports the longest
 * event loop stall of the members, of the snapshot's receiver, and of this idle process, which
 * shows the delay that the machine itself causes.
 *
 * npm run bench -- heartbeat [--megabytes N] [--connections N] [--seconds S]
 *
 * The metric covers the last minute, so each phase must last at least that long.
 */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { type Figure, printFigures } from './figures.ts'
import { binary, helloSource, table } from './fnd.ts'
import { BenchCluster, type BenchMember } from './members.ts'
import { type PumpResult, runPump } from './pump.ts'

const { values } = parseArgs({
  options: {
    megabytes: { type: 'string', default: '1000' },
    connections: { type: 'string', default: '64' },
    seconds: { type: 'string', default: '62' },
  },
})
const megabytes = Number(values.megabytes)
const phaseMs = Number(values.seconds) * 1000
/** The default of FND_ELECTION_TIMEOUT. */
const electionTimeoutMs = 400
const writers = 4

/** Creates apps of one megabyte each. */
async function fill(leader: BenchMember): Promise<void> {
  let createdCount = 0
  const writer = async () => {
    while (createdCount < megabytes) {
      createdCount += 1
      const config = { v: 'v'.repeat(1_000_000) }
      const response = await leader.api('POST', '/v2/apps', { name: `app-${createdCount}`, config })
      if (!response.ok) throw new Error(`cannot create an app: ${await response.text()}`)
    }
  }
  await Promise.all(Array.from({ length: writers }, writer))
}

async function deploy(member: BenchMember): Promise<string> {
  const file = join(member.dir, 'hello.ts')
  await Bun.write(file, helloSource)
  const server = ['--url', member.url, '--token', member.token]
  const args = [binary, 'deploy', file, '--app', 'bench', '--json', ...server]
  const run = Bun.spawnSync(args, { env: { PATH: process.env.PATH ?? '', HOME: member.dir } })
  if (run.exitCode !== 0) throw new Error(`deploy failed: ${run.stderr.toString()}`)
  return new URL((JSON.parse(run.stdout.toString()) as { invoke_url: string }).invoke_url).pathname
}

function runCalls(members: readonly BenchMember[], path: string, ms: number): Promise<PumpResult> {
  return runPump({
    ports: members.map(member => member.port),
    connections: Number(values.connections) * members.length,
    durationMs: ms,
    // The body's counter needs eight bytes.
    request: { kind: 'http', method: 'POST', path, headers: {}, body: '00000000', tail: 0 },
  })
}

/** Returns the maximum of the last minute over all members. */
async function longestMs(
  what: 'heartbeat_gap' | 'stall',
  members: readonly BenchMember[],
): Promise<number> {
  const metric = new RegExp(`^fnd_raft_${what}_seconds\\{since="minute"\\} (\\S+)$`, 'm')
  const found = members.map(async member => {
    const [, seconds] = metric.exec(await member.metrics()) ?? []
    if (seconds === undefined) throw new Error(`no metric of ${what}`)
    return Number(seconds) * 1000
  })
  return Math.max(...(await Promise.all(found)))
}

/** Tracks this process's worst timer delay. The returned function stops and reports it. */
function idleStall(): () => number {
  const tickMs = 20
  let longestMs = 0
  let dueMs = performance.now() + tickMs
  const timer = setInterval(() => {
    const nowMs = performance.now()
    longestMs = Math.max(longestMs, nowMs - dueMs)
    dueMs = nowMs + tickMs
  }, tickMs)
  return () => {
    clearInterval(timer)
    return longestMs
  }
}

const terms = async (cluster: BenchCluster) =>
  Math.max(
    ...(await Promise.all(cluster.members.map(async one => (await one.status())?.term ?? 0))),
  )

interface Phase {
  readonly name: string
  /** The longest gap on the members that ran throughout. */
  readonly gapMs: number
  readonly stallMs: number
  readonly victimStallMs: number
  readonly idleStallMs: number
  readonly elections: number
  readonly callsPerSecond: number
}

await using cluster = await BenchCluster.start(3)
const leader = await cluster.leader()
const path = await deploy(leader)
await fill(leader)
await cluster.waitUntilConverged()
const victim = cluster.members.find(member => member !== leader)
if (victim === undefined) throw new Error('a cluster has followers')
const steady = cluster.members.filter(member => member !== victim)
await runCalls(cluster.members, path, 2000)

async function phase(name: string, run: () => Promise<number>): Promise<Phase> {
  const termBefore = await terms(cluster)
  const idle = idleStall()
  const callsPerSecond = await run()
  const idleStallMs = idle()
  return {
    name,
    gapMs: await longestMs('heartbeat_gap', steady),
    stallMs: await longestMs('stall', steady),
    victimStallMs: victim === undefined ? 0 : await longestMs('stall', [victim]),
    idleStallMs,
    elections: (await terms(cluster)) - termBefore,
    callsPerSecond,
  }
}

const phases: Phase[] = []
phases.push(
  await phase('at rest', async () => {
    await Bun.sleep(phaseMs)
    return 0
  }),
)
phases.push(
  await phase('calls', async () => (await runCalls(cluster.members, path, phaseMs)).perSecond),
)
let snapshotMs = 0
phases.push(
  await phase('calls and a snapshot', async () => {
    const calls = runCalls(steady, path, phaseMs)
    await victim.kill()
    rmSync(join(victim.dir, 'data'), { recursive: true, force: true })
    const startedMs = performance.now()
    victim.spawn(leader.peerPort)
    await victim.waitUntilHealthy()
    await cluster.waitUntilConverged()
    snapshotMs = performance.now() - startedMs
    return (await calls).perSecond
  }),
)
console.log(
  `Three members, a state of ${megabytes} MB; sent and installed in ${Math.round(snapshotMs)} ms`,
)
table([
  ['longest, ms', 'gap', 'stall', 'receiver stall', 'idle stall', 'elections', 'calls/s'],
  ...phases.map(one => [
    one.name,
    one.gapMs,
    one.stallMs,
    one.victimStallMs,
    one.idleStallMs,
    one.elections,
    one.callsPerSecond,
  ]),
])
const figures: Figure[] = phases.slice(1).flatMap(one => [
  {
    name: `longest heartbeat gap, ${one.name}`,
    value: one.gapMs,
    unit: 'ms',
    targetMax: Math.floor(electionTimeoutMs / 3),
  },
  { name: `elections, ${one.name}`, value: one.elections, unit: '', targetMax: 0 },
])
printFigures(figures)
