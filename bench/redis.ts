/** Compares Redis on three fnd nodes with `redis-server`, and measures the memory of many keys. */
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { type Figure, printFigures } from './figures.ts'
import { binary, cpuUs, median, table } from './fnd.ts'
import { runLoad } from './load.ts'
import { BenchCluster, type BenchMember } from './members.ts'
import { installFixtures, redisBenchmark } from './redis/clients.ts'
import { measureAtDistance } from './redis/distance.ts'
import { printLargeCommands } from './redis/large.ts'
import { type Side, startPeer } from './redis/peer.ts'
import { compareWithWaiting } from './redis/waiting.ts'

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    requests: { type: 'string', default: '100000' },
    seconds: { type: 'string', default: '4' },
    sessions: { type: 'string', default: '1000000' },
    parts: { type: 'string', default: 'memory,set,waiting,get,messages,pages,jobs,distance,large' },
  },
})
const requests = Number(values.requests)
const durationMs = Number(values.seconds) * 1000
const payload = 'x'.repeat(200)
const sessionKey = 'sess:__rand_int__'

using cleanup = new DisposableStack()
await using cluster = await BenchCluster.start(3, { FND_HOT_START_TIMEOUT_MSECS: '60000' })
await using peer = await startPeer()
const leader = await cluster.leader()
const follower = cluster.members.find(member => member !== leader) ?? leader

async function cli(member: BenchMember, ...args: string[]): Promise<string> {
  return (await Bun.$`${binary} ${args} --url ${member.url} --token ${member.token}`.text()).trim()
}

await cli(leader, 'apps', 'create', 'bench')
await cli(leader, 'redis', 'enable', 'bench')
const fnd: Side = {
  url: await cli(leader, 'redis', 'url', 'bench'),
  otherUrl: await cli(follower, 'redis', 'url', 'bench'),
}

async function messages({ url, otherUrl }: Side): Promise<number> {
  const { port, password } = new URL(otherUrl)
  const socket = connect(Number(port), '127.0.0.1')
  socket.write(`${password && `AUTH ${password}\r\n`}SUBSCRIBE c\r\n`)
  for (let text = ''; !text.endsWith(':1\r\n');) text += await once(socket, 'data')
  const message = `*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$${payload.length}\r\n${payload}\r\n`
  const received = Promise.withResolvers<number>()
  let [bytes, firstMs] = [0, 0]
  socket.on('close', () => received.reject(new Error('the subscriber was disconnected')))
  socket.on('data', chunk => {
    firstMs ||= performance.now()
    bytes += chunk.length
    if (bytes >= requests * message.length) received.resolve(performance.now() - firstMs)
  })
  await redisBenchmark(url, requests, ['PUBLISH', 'c', payload])
  const timer = setTimeout(() => received.reject(new Error('messages were lost')), 30_000)
  const tookMs = await received.promise
  clearTimeout(timer)
  socket.destroy()
  return (requests * 1000) / tookMs
}

let libraries: string | undefined

async function installLibraries(): Promise<string> {
  if (libraries !== undefined) return libraries
  const dir = mkdtempSync(join(tmpdir(), 'fnd-bench-'))
  cleanup.defer(() => rmSync(dir, { recursive: true, force: true }))
  await installFixtures(dir)
  libraries = dir
  return dir
}

const deployed = new Set<Side>()

/** The same app runs on fnd for both sides; only its store differs. */
async function pages(side: Side): Promise<number> {
  const name = side === fnd ? 'own' : 'peer'
  if (!deployed.has(side)) {
    const store = side === fnd ? [] : ['--config', `REDIS_URL=${side.url}`]
    const file = join(await installLibraries(), 'pages.js')
    await cli(leader, 'deploy', file, '--app', 'bench', '--name', name, '--memory', '256', ...store)
    deployed.add(side)
  }
  const path = `/t/bench/${name}`
  const cookie = (await fetch(leader.url + path)).headers.get('set-cookie')?.split(';')[0]
  const { perSecond, errors } = await runLoad({
    target: { hostname: '127.0.0.1', port: leader.port },
    request: `GET ${path} HTTP/1.1\r\nHost: localhost\r\nCookie: ${cookie}\r\n\r\n`,
    connections: 50,
    durationMs,
  })
  if (errors > 0 || cookie === undefined) throw new Error(`pages failed: ${errors} errors`)
  return perSecond
}

async function jobs({ url }: Pick<Side, 'url'>): Promise<number> {
  return Number(await Bun.$`node jobs.js ${url} ${durationMs}`.cwd(await installLibraries()).text())
}

/** Runs both sides alternately, after a round that warms them up. */
async function compare(name: string, targetMin: number, measure: (side: Side) => Promise<number>) {
  const [own, other, cpu]: [number[], number[], number[]] = [[], [], []]
  const clusterCpuUs = () => cluster.members.reduce((sum, { pid }) => sum + cpuUs(pid), 0)
  for (let round = 0; round <= Number(values.rounds); round++) {
    const beforeUs = clusterCpuUs()
    own.push(await measure(fnd))
    cpu.push((clusterCpuUs() - beforeUs) / 1e6)
    other.push(await measure(peer))
  }
  const [ownRate = 0, otherRate = 0, cpuS = 0] = [own, other, cpu].map(all => median(all.slice(1)))
  table([
    ['', 'fnd', 'redis-server', "fnd's CPU seconds per round"],
    [name, ownRate, otherRate, cpuS],
  ])
  return { name, value: ownRate / otherRate, unit: '× redis-server', targetMin }
}

/** Returns the largest growth of a node's memory, without the pages of files. */
async function memory(): Promise<Figure> {
  const anonymousMb = ({ pid }: BenchMember) =>
    Number(/RssAnon:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1024
  const settle = async () => {
    await cluster.waitUntilConverged()
    await Bun.sleep(5 * durationMs)
    return cluster.members.map(anonymousMb)
  }
  await Bun.$`redis-cli -u ${fnd.url} --no-auth-warning dbsize`.quiet()
  const empty = await settle()
  const set = ['-r', '2000000000', '-P', '32', 'SET', sessionKey, payload, 'EX', '86400']
  await redisBenchmark(fnd.url, Number(values.sessions), set)
  const full = await settle()
  table([
    ['MB', ...cluster.members.map(member => (member === leader ? 'leader' : 'follower'))],
    ['empty', ...empty],
    [`${JSON.parse(await cli(leader, 'redis', 'info', 'bench', '--json')).keys} keys`, ...full],
  ])
  const value = Math.max(...full.map((mb, at) => mb - (empty[at] ?? 0)))
  return { name: `memory with ${values.sessions} sessions`, value, unit: 'MB', targetMax: 64 }
}

const keyed =
  (...command: string[]) =>
  ({ url }: Side) =>
    redisBenchmark(url, requests, ['-r', '10000', ...command])
const get = keyed('GET', sessionKey)

const parts: Record<string, () => Promise<Figure | Figure[]>> = {
  set: () => compare('SET/s', 0.3, keyed('SET', sessionKey, payload)),
  waiting: () => compareWithWaiting(fnd.url, { requests, rounds: Number(values.rounds), payload }),
  get: async () => [
    await compare('GET/s on the leader', 0.45, get),
    await compare('GET/s on a follower', 0.5, side =>
      get(side === fnd ? { ...fnd, url: fnd.otherUrl } : side),
    ),
  ],
  messages: () => compare('messages/s to another node', 0.4, messages),
  pages: () => compare('pages/s of Express with connect-redis', 0.6, pages),
  jobs: () => compare('BullMQ jobs/s', 0.25, jobs),
  memory,
  distance: () => measureAtDistance({ cli, jobs, durationMs }),
  large: async () => {
    await printLargeCommands({ cli, baselineUrl: peer.url })
    return []
  },
}
const figures: Figure[] = []
for (const name of values.parts.split(',')) {
  const run = parts[name]
  if (run === undefined) throw new Error(`--parts: ${name} is none of ${Object.keys(parts)}`)
  figures.push(...[await run()].flat())
}
printFigures(figures)
