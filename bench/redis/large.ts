/** Large Redis commands: how long they take, and how much they delay another app meanwhile. */
import { writeFileSync } from 'node:fs'
import { quantile } from '../figures.ts'
import { statusMb, table } from '../fnd.ts'
import { BenchCluster, type BenchMember } from '../members.ts'

export interface LargeOptions {
  readonly cli: (member: BenchMember, ...args: string[]) => Promise<string>
  /** The URL of `redis-server`. */
  readonly baselineUrl: string
}

type Command = readonly [name: string, ...args: string[]]

interface Case {
  readonly name: string
  /** How often `add` runs to build the key `large`. */
  readonly count: number
  readonly add: (index: number) => Command
  /** They are sent together, and the last reply is timed. */
  readonly commands: readonly Command[]
}

interface Timed {
  readonly reply: unknown
  readonly ms: number
}

const list = { count: 50_000, add: (): Command => ['RPUSH', 'large', 'x'.repeat(1000)] }
const cases: readonly Case[] = [
  {
    name: 'ZREMRANGEBYSCORE, 180,000 members',
    count: 200_000,
    add: index => ['ZADD', 'large', String(index), `member:${index}`],
    commands: [['ZREMRANGEBYSCORE', 'large', '0', '179999']],
  },
  {
    name: 'SUNIONSTORE, 200,000 members',
    count: 200_000,
    add: index => ['SADD', 'large', `member:${index}`],
    commands: [['SUNIONSTORE', 'copy', 'large']],
  },
  {
    name: 'XTRIM, 200,000 entries',
    count: 200_001,
    add: index => ['XADD', 'large', '*', 'field', String(index)],
    commands: [['XTRIM', 'large', 'MAXLEN', '1']],
  },
  { name: 'LTRIM, 50 MB', ...list, commands: [['LTRIM', 'large', '0', '0']] },
  {
    name: 'LRANGE and DEL in MULTI, 50 MB',
    ...list,
    commands: [['MULTI'], ['LRANGE', 'large', '0', '-1'], ['DEL', 'large'], ['EXEC']],
  },
]

export async function printLargeCommands(options: LargeOptions): Promise<void> {
  const rows = []
  for (const each of cases) rows.push(await measure(each, options))
  const neighbour = ["other app's GET: median", 'p99', 'longest']
  table([
    ['ms', 'reply', 'redis-server', 'its app waits', ...neighbour, "leader's growth, MB"],
    ...rows,
  ])
}

/** Each case gets a new cluster, because memory that an earlier one freed would hide its growth. */
async function measure(large: Case, { cli, baselineUrl }: LargeOptions) {
  await using cluster = await BenchCluster.start(3)
  const leader = await cluster.leader()
  const follower = cluster.members.find(member => member !== leader) ?? leader
  for (const app of ['measured', 'neighbour']) {
    await cli(leader, 'apps', 'create', app)
    await cli(leader, 'redis', 'enable', app)
  }
  using clients = new DisposableStack()
  const connect = (url: string) => clients.adopt(new Bun.RedisClient(url), each => each.close())
  const own = connect(await cli(follower, 'redis', 'url', 'measured'))
  const neighbour = connect(await cli(leader, 'redis', 'url', 'neighbour'))
  const baseline = connect(baselineUrl)
  await neighbour.set('key', 'value')
  for (const client of [own, baseline]) await fill(client, large)
  const expected = await timed(() => sendAll(baseline, large.commands))
  await baseline.del('large', 'copy')

  const term = (await leader.status())?.term
  // This resets the peak to the current size.
  writeFileSync(`/proc/${leader.pid}/clear_refs`, '5')
  const beforeMb = statusMb(leader.pid, 'VmHWM')
  const pending: Promise<Timed>[] = []
  const timer = setInterval(() => pending.push(timed(() => neighbour.get('key'))), 20)
  clients.defer(() => clearInterval(timer))
  const actual = await timed(() => sendAll(own, large.commands))
  const next = await timed(() => own.set('next', 'value'))
  clearInterval(timer)
  const latencies = (await Promise.all(pending)).map(({ ms }) => ms)
  if (!Bun.deepEquals(actual.reply, expected.reply)) throw new Error(`${large.name}: wrong reply`)
  if ((await leader.status())?.term !== term) throw new Error(`${large.name} caused an election`)
  const delays = [0.5, 0.99, 1].map(part => quantile(latencies, part))
  const growthMb = statusMb(leader.pid, 'VmHWM') - beforeMb
  return [large.name, actual.ms, expected.ms, actual.ms + next.ms, ...delays, growthMb]
}

async function fill(client: Bun.RedisClient, { count, add }: Case): Promise<void> {
  const batchSize = 1000
  for (let first = 0; first < count; first += batchSize) {
    const length = Math.min(batchSize, count - first)
    const batch = Array.from({ length }, (_, offset) => add(first + offset))
    await sendAll(client, batch)
  }
}

function sendAll(client: Bun.RedisClient, commands: readonly Command[]): Promise<unknown> {
  return Promise.all(commands.map(([name, ...args]) => client.send(name, args)))
}

async function timed(send: () => Promise<unknown>): Promise<Timed> {
  const startedMs = performance.now()
  const reply = await send()
  return { reply, ms: performance.now() - startedMs }
}
