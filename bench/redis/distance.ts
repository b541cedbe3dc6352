/** Redis on three nodes that are 10 ms apart: the latency of commands, and the rate of jobs. */
import type { Figure } from '../figures.ts'
import { median } from '../fnd.ts'
import { BenchCluster, type BenchMember } from '../members.ts'

export interface DistanceOptions {
  readonly cli: (member: BenchMember, ...args: string[]) => Promise<string>
  /** Returns jobs per second. */
  readonly jobs: (side: { readonly url: string }) => Promise<number>
  readonly durationMs: number
}

const roundTripMs = 10
const get = ['GET', 'key']
const set = ['SET', 'key', 'x'.repeat(200)]

export async function measureAtDistance(options: DistanceOptions): Promise<Figure[]> {
  const { cli, jobs, durationMs } = options
  await using cluster = await BenchCluster.start(3, {}, roundTripMs)
  const leader = await cluster.leader()
  const follower = cluster.members.find(member => member !== leader) ?? leader
  for (const app of ['measured', 'neighbour']) {
    await cli(leader, 'apps', 'create', app)
    await cli(leader, 'redis', 'enable', app)
  }
  const neighbourUrl = await cli(leader, 'redis', 'url', 'neighbour')
  const figures: Figure[] = []
  for (const [role, member] of Object.entries({ leader, follower })) {
    const url = await cli(member, 'redis', 'url', 'measured')
    const add = (name: string, value: number, unit: string) =>
      figures.push({ name: `${roundTripMs} ms apart, ${role}: ${name}`, value, unit })
    // The first run warms the nodes up.
    await jobs({ url })
    add('BullMQ', await jobs({ url }), 'jobs/s')
    add('SET on a busy connection', await latencyMs(url, set, durationMs), 'ms')
    const [getMs] = await Promise.all([
      latencyMs(url, get, durationMs),
      latencyMs(neighbourUrl, set, durationMs),
    ])
    add('GET while another app writes', getMs, 'ms')
  }
  return figures
}

/** Sends the command every few milliseconds on one connection, and returns the median latency. */
async function latencyMs(url: string, command: string[], durationMs: number): Promise<number> {
  const client = new Bun.RedisClient(url)
  await client.connect()
  const [name = '', ...args] = command
  const latencies: Promise<number>[] = []
  for (const endMs = performance.now() + durationMs; performance.now() < endMs;) {
    const sentMs = performance.now()
    latencies.push(client.send(name, args).then(() => performance.now() - sentMs))
    await Bun.sleep(Math.random() * roundTripMs)
  }
  const all = await Promise.all(latencies)
  client.close()
  return median(all)
}
