/**
 * Measures how long the virtual IP is unreachable after its machine is lost, and which requests
 * fail when its node is stopped. The three machines are network namespaces, so it needs root.
 */
import { connect } from 'node:net'
import { parseArgs } from 'node:util'
import { port, startClient, VirtualIpCluster } from '../test/system/cluster/virtual-ip-cluster.ts'
import { type Figure, printFigures, quantile } from './figures.ts'

const { values } = parseArgs({ options: { rounds: { type: 'string', default: '10' } } })
const rounds = Number(values.rounds)
const probeEveryMs = 10
const settleMs = 1000

/** Opens a new connection every few milliseconds, until one gets a response. */
async function waitForResponse(host: string): Promise<void> {
  const answered = Promise.withResolvers<unknown>()
  const probing = setInterval(() => {
    const socket = connect({ host, port, timeout: 500 }).once('data', answered.resolve)
    for (const event of ['data', 'error', 'timeout']) socket.on(event, () => socket.destroy())
    socket.write('GET /healthz HTTP/1.1\r\nHost: fnd\r\n\r\n')
  }, probeEveryMs)
  await answered.promise
  clearInterval(probing)
}

await using net = await VirtualIpCluster.bare(3)
await net.form()

async function steadyHolder() {
  await net.cluster.waitUntilHealthy()
  await Bun.sleep(settleMs * (1 + Math.random()))
  return net.waitForHolder()
}

const outages = new Map([net.v4, net.v6].map(host => [host, [] as number[]]))
for (let round = 0; round < rounds; round += 1) {
  const holder = await steadyHolder()
  await holder.cli('nodes', 'transfer', holder.name)
  const lostMs = performance.now()
  net.unplug(holder)
  await Bun.sleep(50)
  await holder.kill()
  await Promise.all(
    Array.from(outages, async ([host, times]) => {
      await waitForResponse(host)
      times.push(performance.now() - lostMs)
    }),
  )
  await net.waitForHolder(holder)
  net.unplug(holder, false)
  await net.start(holder)
}
const outageFigures = [...outages].flatMap(([host, times]): Figure[] => {
  const name = `outage after losing the holder, ${host === net.v4 ? 'IPv4' : 'IPv6'}`
  return [
    { name: `${name}, median`, value: quantile(times, 0.5), unit: 'ms', targetMax: 1000 },
    { name: `${name}, longest`, value: Math.max(...times), unit: 'ms', targetMax: 3000 },
  ]
})

const tallies = []
for (let round = 0; round < rounds; round += 1) {
  const holder = await steadyHolder()
  const clients = [net.v4, net.v6].flatMap(host => [true, false].map(is => startClient(host, is)))
  await Bun.sleep(settleMs / 2)
  await holder.stop()
  await net.waitForHolder(holder)
  tallies.push(...(await Promise.all(clients.map(stop => stop()))))
  await net.start(holder)
}
const failures = tallies.flatMap(tally => tally.failures)
const refused = failures.filter(code => code === 'ECONNREFUSED').length
const answered = tallies.reduce((sum, tally) => sum + tally.answered, 0)
const slowestMs = Math.round(Math.max(...tallies.map(tally => tally.slowestMs)))
printFigures([
  ...outageFigures,
  { name: 'served during planned stops', value: answered, unit: 'requests' },
  { name: 'refused', value: refused, unit: 'requests', targetMax: 0 },
  { name: 'failed otherwise', value: failures.length - refused, unit: 'requests' },
  { name: 'slowest request', value: slowestMs, unit: 'ms' },
])
