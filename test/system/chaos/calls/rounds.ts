/** Sends calls through a cluster during a series of faults, and evaluates each round separately. */
import { randomFrom } from '../../../random.ts'
import { until } from '../../../until.ts'
import { Cluster } from '../member.ts'
import { shuffled } from '../rounds.ts'
import { startS, waitS } from './call.ts'
import { faultNames, faults } from './faults.ts'
import { deployAll, type Target } from './functions.ts'
import { CallRecorder } from './recorder.ts'
import { Traffic } from './traffic.ts'
import { describe, judge, type Loss, sumOf, type Verdict } from './verdict.ts'

/** The quiet period before a fault, and after its node is back. */
const quietMs = 700

/** Starts a cluster whose timeouts match those that `judge` assumes. */
export function startCluster(nodes: number, seed: number, program?: string): Promise<Cluster> {
  const env = { FND_WAIT_TIMEOUT: `${waitS}s`, FND_HOT_START_TIMEOUT_MSECS: `${startS * 1000}` }
  return Cluster.start(nodes, seed, env, program)
}

export interface CallRoundsOptions {
  readonly rounds: number
  readonly seed: number
  /** Calls per second. */
  readonly rate: number
  readonly names?: readonly string[]
  readonly noticeMs?: number
  readonly log?: (line: string) => void
}

/** Cycles through all kinds of faults, in an order drawn from the seed. */
export async function runCallRounds(
  cluster: Cluster,
  options: CallRoundsOptions,
): Promise<Verdict> {
  const { rounds, seed, rate, names = faultNames, noticeMs = 0, log = () => undefined } = options
  const random = randomFrom(seed)
  using recorder = new CallRecorder(cluster.machines.clientAddress)
  const targets = await deployAll(cluster, recorder.address)
  await prewarm(cluster, targets)
  const verdicts: (() => Verdict)[] = []
  let waiting: string[] = []
  for (let round = 1; round <= rounds; round += 1) {
    if (waiting.length === 0) waiting = shuffled(names, random)
    const name = waiting.pop() ?? ''
    const victim = cluster.members[Math.floor(random() * cluster.members.length)]
    const fault = faults[name]
    if (fault === undefined || victim === undefined) throw new Error(`there is no fault ${name}`)
    const traffic = new Traffic(cluster.members, targets, `${seed}-${round}`)
    const losses: Loss[] = []
    await traffic.start(rate)
    await Bun.sleep(quietMs)
    await fault({ cluster, victim, random, losses })
    await cluster.waitUntilHealthy()
    await Bun.sleep(quietMs)
    await traffic.stop()
    const evaluate = () => judge(traffic, recorder.starts, losses, noticeMs)
    verdicts.push(evaluate)
    const verdict = evaluate()
    log(`\n${round}/${rounds} ${victim.name} ${name}: ${describe(verdict)}`)
    if (verdict.violations.size > 0) log(`  logs: ${cluster.saveLogs()}`)
  }
  // Evaluate all rounds again: a call may start a second time long after its round.
  return sumOf(verdicts.map(evaluate => evaluate()))
}

/** Calls each function through each node once, to prewarm the instances. */
export async function prewarm(cluster: Cluster, targets: readonly Target[]): Promise<void> {
  const traffic = new Traffic(cluster.members, targets, 'warm')
  await traffic.start(20)
  await until(() => traffic.calls.length >= 2 * cluster.members.length * targets.length)
  await traffic.stop()
}
