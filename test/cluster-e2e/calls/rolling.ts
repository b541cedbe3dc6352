/** Each node restarted after the other, as for an upgrade, while calls go on. */
import { type Cluster, type Member, until } from '../member.ts'
import { Book } from './book.ts'
import { deployAll } from './functions.ts'
import { warm } from './rounds.ts'
import { type Call, Traffic } from './traffic.ts'
import { judge } from './verdict.ts'

const calmMs = 1000
const rampMs = 3000

/** SIGTERM, start, and the next one when `fnd status` ends with 0. */
async function restart(member: Member): Promise<void> {
  await member.stop()
  await member.start()
  const isWell = async () => (await member.cli('status')).code === 0
  await until(isWell, `fnd status is 0 on ${member.name}`)
}

/**
 * Whether the call found the function's warm slots taken. A stall of the machine bunches calls up,
 * and a function that takes one at a time then scales out, with or without a restart.
 */
function isScaleOut({ fn, sentMs, endedMs }: Call, calls: readonly Call[]): boolean {
  const isBeside = (other: Call) =>
    other.fn === fn && other.startMs === 0 && other.sentMs < endedMs && other.endedMs > sentMs
  return fn === 'single' && calls.some(isBeside)
}

/** `rate` in calls a second. */
export async function rollingRestart(cluster: Cluster, rate: number) {
  using book = new Book(cluster.machines.clientAddress)
  const targets = await deployAll(cluster, book.address)
  await warm(cluster, targets)
  // The step up to the full rate starts instances too, and those are not caused by a restart.
  const ramp = new Traffic(cluster.members, targets, 'ramp')
  await ramp.start(rate)
  await Bun.sleep(rampMs)
  await ramp.stop()
  const traffic = new Traffic(cluster.members, targets, 'rolling')
  await traffic.start(rate)
  for (const member of cluster.members) {
    await Bun.sleep(calmMs)
    await restart(member)
  }
  await Bun.sleep(calmMs)
  await traffic.stop()
  const cold = traffic.calls.filter(({ startMs }) => startMs > 0)
  for (const [what, calls] of Map.groupBy(cold, ({ fn, route }) => `${fn} on ${route}`)) {
    const longestMs = Math.max(...calls.map(({ startMs }) => startMs))
    console.log(`${calls.length} calls waited up to ${longestMs} ms for a start of ${what}`)
  }
  const scaleOuts = cold.filter(call => isScaleOut(call, traffic.calls)).length
  return { ...judge(traffic, book.beginnings, [], 0), scaleOuts }
}
