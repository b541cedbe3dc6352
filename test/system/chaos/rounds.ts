/** Runs rounds of faults under load, and checks each round separately. */

import { mkdirSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { randomFrom } from '../../random.ts'
import { until } from '../../until.ts'
import { FileLoad } from './file-load.ts'
import type { Cluster } from './member.ts'
import { type FaultName, faultNames, faults, healAll } from './nemesis.ts'
import { Workload } from './workload.ts'

const registers = 4
const pairsPerMember = 1
const quietMs = 400
const quietRequestsMin = 30
/** The minimum and maximum duration of a fault. */
const faultMsMin = 700
const faultMsMax = 2700

export interface RoundsReport {
  readonly rounds: number
  readonly byFault: ReadonlyMap<FaultName, number>
  readonly operations: number
  readonly acknowledged: number
  /** Acknowledged bundles and bodies, and how often the disks were checked for them. */
  readonly files: number
  readonly fileChecks: number
  /** The longest time from healing a fault until all nodes served again. */
  readonly recoveryMsMax: number
}

/**
 * Cycles through all kinds of faults, in an order drawn from the seed. Throws at the first round
 * with a violation, naming the seed and the path of the saved history.
 */
export async function runRounds(
  cluster: Cluster,
  count: number,
  seed: number,
  names: readonly FaultName[] = faultNames,
  log: (line: string) => void = () => {},
): Promise<RoundsReport> {
  const random = randomFrom(seed)
  const files = new FileLoad(cluster, randomFrom(seed + 1))
  const byFault = new Map<FaultName, number>()
  let [operations, acknowledged, recoveryMsMax] = [0, 0, 0]
  let waiting: FaultName[] = []
  for (let round = 1; round <= count; round += 1) {
    if (waiting.length === 0) waiting = shuffled(names, random)
    const fault = waiting.pop() ?? names[0]
    if (fault === undefined) throw new Error('there is no fault to choose')
    const workload = new Workload(cluster.members, `s${seed}-${round}`, random)
    const { recoveryMs } = await playRound(cluster, workload, files, fault, random).catch(
      async cause => {
        await files.stop()
        const path = saveHistory(cluster, workload, `${seed}-${cluster.members.length}-${round}`)
        throw new Error(`round ${round}, ${fault}, seed ${seed}, see ${path}: ${cause.message}`)
      },
    )
    byFault.set(fault, (byFault.get(fault) ?? 0) + 1)
    operations += workload.history.length + workload.created.size + workload.sessionReads
    acknowledged += workload.counts.ok
    recoveryMsMax = Math.max(recoveryMsMax, recoveryMs)
    const { ok, refused, unknown } = workload.counts
    log(
      `${round}/${count} ${fault}: ${ok} ok, ${refused} refused, ${unknown} unknown, ` +
        `back in ${Math.round(recoveryMs)} ms`,
    )
  }
  return {
    rounds: count,
    byFault,
    operations,
    acknowledged,
    recoveryMsMax,
    files: files.files.length,
    fileChecks: files.checks,
  }
}

async function playRound(
  cluster: Cluster,
  workload: Workload,
  files: FileLoad,
  fault: FaultName,
  random: () => number,
): Promise<{ recoveryMs: number }> {
  await workload.start(registers, pairsPerMember)
  await files.start()
  await runWithoutFault(workload, files)
  const leader = await cluster.waitForLeader()
  const others = shuffled(
    cluster.members.filter(member => member !== leader),
    random,
  )
  await faults[fault]({ cluster, leader, others, random })
  await Bun.sleep(faultMsMin + random() * (faultMsMax - faultMsMin))
  const healedMs = performance.now()
  await healAll(cluster)
  const recoveryMs = performance.now() - healedMs
  await runWithoutFault(workload, files)
  await Promise.all([workload.stop(), files.stop()])
  await files.verify()
  await workload.readAll()
  await cluster.waitUntilConverged()
  const wrong = await workload.violations()
  if (wrong.length > 0) throw new Error(wrong.join('\n'))
  await workload.clear()
  return { recoveryMs }
}

/** Waits for progress as well as for time, so that a slow machine leaves enough to check. */
async function runWithoutFault({ counts }: Workload, load: FileLoad): Promise<void> {
  const before = { ok: counts.ok, files: load.files.length, checks: load.checks }
  await Bun.sleep(quietMs)
  await until(() => counts.ok >= before.ok + quietRequestsMin, 'requests are acknowledged')
  await until(() => load.files.length > before.files || load.isFull, 'a file is acknowledged')
  await until(() => load.checks > before.checks, 'the copies of files are checked')
}

function saveHistory(cluster: Cluster, workload: Workload, name: string): string {
  const folder = join(tmpdir(), 'fnd-chaos', name)
  mkdirSync(folder, { recursive: true })
  const { history, created, uncertain, unexpected } = workload
  const content = { history, created: [...created], uncertain: [...uncertain], unexpected }
  writeFileSync(join(folder, 'history.json'), JSON.stringify(content, null, 1))
  return `${folder} and ${cluster.saveLogs()}`
}

export function shuffled<T>(items: readonly T[], random: () => number): T[] {
  const keyed = items.map(item => ({ item, key: random() }))
  return keyed.sort((a, b) => a.key - b.key).map(({ item }) => item)
}

export function describeRounds(report: RoundsReport, nodes: number): string {
  const { rounds, byFault, operations, acknowledged, recoveryMsMax } = report
  const counted = [...byFault].map(([name, count]) => `  ${String(count).padStart(3)}  ${name}`)
  return [
    `${nodes} nodes, ${rounds} rounds: ${operations} operations checked, ` +
      `${acknowledged} acknowledged, none lost, no stale read, states equal; ` +
      `${report.files} files on a majority in each of ${report.fileChecks} checks; ` +
      `longest recovery ${Math.round(recoveryMsMax)} ms`,
    ...counted.sort(),
  ].join('\n')
}
