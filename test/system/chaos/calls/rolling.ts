/** Restarts the nodes one at a time, as for an upgrade, while calls continue. */
import { binary } from '../../../e2e/fnd.ts'
import { until } from '../../../until.ts'
import type { Cluster, Member } from '../member.ts'
import { deployAll } from './functions.ts'
import { CallRecorder } from './recorder.ts'
import { prewarm } from './rounds.ts'
import { type Call, Traffic } from './traffic.ts'
import { judge } from './verdict.ts'

const quietMs = 1000
const rampMs = 3000

/** Sends SIGTERM, starts the node with this build, and waits until `fnd status` exits with 0. */
async function restart(member: Member): Promise<void> {
  await member.stop()
  member.program = binary
  await member.start()
  const isHealthy = async () => (await member.cli('status')).code === 0
  await until(isHealthy, `fnd status exits with 0 on ${member.name}`)
}

/**
 * Whether the function's warm slots were all busy when the call arrived. A stall of the machine
 * bunches calls up, and a function with concurrency 1 then scales out, restart or not.
 */
function isScaleOut({ fn, sentMs, endedMs }: Call, calls: readonly Call[]): boolean {
  const overlaps = (other: Call) =>
    other.fn === fn && other.startMs === 0 && other.sentMs < endedMs && other.endedMs > sentMs
  return fn === 'single' && calls.some(overlaps)
}

/** `rate` is in calls per second. */
export async function rollingRestart(cluster: Cluster, rate: number) {
  using recorder = new CallRecorder(cluster.machines.clientAddress)
  const targets = await deployAll(cluster, recorder.address)
  await prewarm(cluster, targets)
  // Ramping up to the full rate also starts instances, which must not be blamed on a restart.
  const ramp = new Traffic(cluster.members, targets, 'ramp')
  await ramp.start(rate)
  await Bun.sleep(rampMs)
  await ramp.stop()
  const traffic = new Traffic(cluster.members, targets, 'rolling')
  await traffic.start(rate)
  for (const member of cluster.members) {
    await Bun.sleep(quietMs)
    await restart(member)
  }
  await Bun.sleep(quietMs)
  await traffic.stop()
  const cold = traffic.calls.filter(({ startMs }) => startMs > 0)
  for (const [what, calls] of Map.groupBy(cold, ({ fn, route }) => `${fn} on ${route}`)) {
    const longestMs = Math.max(...calls.map(({ startMs }) => startMs))
    console.log(`${calls.length} calls waited up to ${longestMs} ms for a start of ${what}`)
  }
  const slowestMs = Math.max(...traffic.calls.map(({ sentMs, endedMs }) => endedMs - sentMs))
  console.log(`the slowest call took ${Math.round(slowestMs)} ms`)
  const scaleOuts = cold.filter(call => isScaleOut(call, traffic.calls)).length
  return { ...judge(traffic, recorder.starts, [], 0), scaleOuts }
}
