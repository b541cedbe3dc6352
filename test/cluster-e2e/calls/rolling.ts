/** Each node restarted after the other, as for an upgrade, while calls go on. */
import { type Cluster, type Member, until } from '../member.ts'
import { Book } from './book.ts'
import { deployAll } from './functions.ts'
import { warm } from './rounds.ts'
import { Traffic } from './traffic.ts'
import { judge, type Verdict } from './verdict.ts'

const calmMs = 1000
const rampMs = 3000

/** SIGTERM, start, and the next one when `fnd status` ends with 0. */
async function restart(member: Member): Promise<void> {
  await member.stop()
  await member.start()
  const isWell = async () => (await member.cli('status')).code === 0
  await until(isWell, `fnd status is 0 on ${member.name}`)
}

/** `rate` in calls a second. */
export async function rollingRestart(cluster: Cluster, rate: number): Promise<Verdict> {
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
  return judge(traffic, book.beginnings, [], 0)
}
