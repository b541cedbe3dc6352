/**
 * Measures hot calls that one node receives and another runs. The baselines are nginx in front of
 * the second node, and that node directly. The sides alternate in each round. The receiving node is
 * drained, so that it forwards every call.
 *
 * npm run bench -- forward [--rounds N] [--seconds S] [--connections LIST]
 *
 * `--cpu` prints both nodes' CPU time by thread instead, and a profile if `perf` is installed.
 */
import { parseArgs } from 'node:util'
import { deployFrom, helloSource, table } from './fnd.ts'
import { compare, type Ratios, requestTo, type Side, startNginx } from './front.ts'
import { BenchCluster, type BenchMember } from './members.ts'
import { printCpu } from './threads.ts'

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '3' },
    connections: { type: 'string' },
    cpu: { type: 'boolean', default: false },
  },
})
const turns = { rounds: Number(values.rounds), durationMs: Number(values.seconds) * 1000 }

await using cluster = await BenchCluster.start(2)
const [home, front] = cluster.members as [BenchMember, BenchMember]
const environment = { PATH: process.env.PATH, FND_URL: home.url, FND_TOKEN: home.token }
const flags = ['--idle-timeout', '3600']
const hello = deployFrom(home.dir, environment, 'hello', helloSource, flags)
await cluster.waitUntilConverged()
const path = new URL(hello.invoke_url).pathname
await drain(front)
await warm(home)
await warm(front)

const sideOf = (name: string, { port }: BenchMember, pids: readonly number[]): Side => ({
  name,
  target: { hostname: '127.0.0.1', port },
  request: requestTo(path),
  pids: () => [...pids],
})
const forwarded = sideOf('forwarded', front, [front.pid, home.pid])
if (values.cpu) {
  for (const connections of (values.connections ?? '32').split(',').map(Number)) {
    await printCpu(forwarded, { front: front.pid, home: home.pid }, turns.durationMs, connections)
  }
} else await printRatios()
await checkAllForwarded()

async function warm(member: BenchMember): Promise<void> {
  const response = await fetch(member.url + path, { method: 'POST' })
  const text = await response.text()
  if (text !== 'hello world') throw new Error(`the hello function returned ${text}`)
}

async function drain(member: BenchMember): Promise<void> {
  const id = (await member.status())?.node_id
  const response = await home.api('POST', `/fnd/v1/nodes/${id}/drain`)
  if (!response.ok) throw new Error(`cannot drain: ${await response.text()}`)
  while ((await fetch(`${member.url}/readyz`)).ok) await Bun.sleep(10)
  // Time for its load report to reach the other node.
  await Bun.sleep(500)
}

async function printRatios(): Promise<void> {
  await using nginx = await startNginx(home.dir, `127.0.0.1:${home.port}`, path)
  const proxied = { ...nginx.side, pids: () => [...nginx.side.pids(), home.pid] }
  const sides = [forwarded, proxied, sideOf('direct', home, [])] as const
  const ratios: (Ratios & { connections: number })[] = []
  for (const connections of (values.connections ?? '1,8,32,64,256').split(',').map(Number)) {
    ratios.push({ connections, ...(await compare(sides, turns, connections)) })
  }
  console.log('\nforwarded ÷ nginx')
  table([
    ['connections', 'calls/s', 'must ≥ 0.6', 'aim ≥ 1', 'p99', 'must ≤ 2', 'aim ≤ 1.1'],
    ...ratios.map(({ connections, perSecond, p99 }) => {
      const hasTarget = connections === 32 || connections === 64
      const wanted = (least: number) => (hasTarget ? verdict(perSecond >= least) : '')
      const late = [verdict(p99 <= 2), verdict(p99 <= 1.1)]
      return [String(connections), perSecond, wanted(0.6), wanted(1), p99, ...late]
    }),
  ])
}

function verdict(isMet: boolean): string {
  return isMet ? 'met' : 'missed'
}

/** The figures count only if the front node ran none of the calls itself. */
async function checkAllForwarded(): Promise<void> {
  const metrics = await (await fetch(`${front.url}/metrics`)).text()
  const countOf = (where: string): number =>
    metrics
      .split('\n')
      .filter(line => line.startsWith(`fnd_lb_calls_total{where="${where}"`))
      .reduce((sum, line) => sum + Number(line.split(' ')[1]), 0)
  const [localCalls, forwardedCalls] = [countOf('here'), countOf('other')]
  console.log(`\ncalls: ${localCalls} ran on the receiving node, ${forwardedCalls} on the other`)
  if (localCalls === 0 && forwardedCalls > 0) return
  console.log('Not all calls were forwarded, so these figures are not valid.')
  process.exitCode = 1
}
