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

const columns = [
  'ms',
  'reply',
  'redis-server',
  'its app waits',
  'rows are gone',
  'its longest SET until then',
  "other app's GET: median",
  'p99',
  'longest',
  "leader's growth, MB",
]

export async function printLargeCommands(options: LargeOptions): Promise<void> {
  const rows = []
  for (const each of cases) rows.push([each.name, ...(await measure(each, options))])
  table([columns, ...rows])
}

/** Each case gets a new cluster, because memory that an earlier one freed would hide its growth. */
async function measure(large: Case, { cli, baselineUrl }: LargeOptions): Promise<number[]> {
  await using cluster = await BenchCluster.start(3, {})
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
  // The nodes are still writing the last members to their files, which would delay the command.
  await cluster.waitUntilConverged()
  await Bun.sleep(2000)

  const term = (await leader.status())?.term
  // This resets the peak to the current size.
  writeFileSync(`/proc/${leader.pid}/clear_refs`, '5')
  const beforeMb = statusMb(leader.pid, 'VmHWM')
  const pending: Promise<Timed>[] = []
  const timer = setInterval(() => pending.push(timed(() => neighbour.get('key'))), 20)
  clients.defer(() => clearInterval(timer))
  const actual = await timed(() => sendAll(own, large.commands))
  const next = await timed(() => own.set('next', 'value'))
  const sweep = await writeDuringSweep(own)
  clearInterval(timer)
  const latencies = (await Promise.all(pending)).map(({ ms }) => ms)
  if (!Bun.deepEquals(actual.reply, expected.reply)) throw new Error(`${large.name}: wrong reply`)
  if ((await leader.status())?.term !== term) throw new Error(`${large.name} caused an election`)
  const delays = [0.5, 0.99, 1].map(part => quantile(latencies, part))
  const growthMb = statusMb(leader.pid, 'VmHWM') - beforeMb
  const waitMs = actual.ms + next.ms
  const times = [actual.ms, expected.ms, waitMs, waitMs + sweep.ms, sweep.longestWriteMs]
  return [...times, ...delays, growthMb]
}

/** Writes until the app's size has not changed for a second. `ms` is when it last changed. */
async function writeDuringSweep(client: Bun.RedisClient) {
  const readSize = async () => /used_memory:(\d+)/.exec(await client.send('INFO', ['memory']))?.[1]
  const startedMs = performance.now()
  let [changedMs, longestWriteMs] = [startedMs, 0]
  for (let size = await readSize(); performance.now() - changedMs < 1000;) {
    await Bun.sleep(20)
    longestWriteMs = Math.max(longestWriteMs, (await timed(() => client.set('next', 'value'))).ms)
    const before = size
    size = await readSize()
    if (size !== before) changedMs = performance.now()
  }
  return { ms: changedMs - startedMs, longestWriteMs }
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
