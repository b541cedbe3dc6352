/** Prints the CPU time of processes under load, by thread and by `perf`. */
import { readdirSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { table } from './fnd.ts'
import type { Side } from './front.ts'
import { runLoad } from './load.ts'

/** The warm-up that `runLoad` makes before it counts. */
const warmUpMs = 500

interface Spent {
  readonly name: string
  readonly userMs: number
  readonly systemMs: number
}

/** Reads CPU time in ticks of 10 ms, which is precise enough for a second of load. */
function threadsOf(pid: number): Map<string, Spent> {
  const threads = new Map<string, Spent>()
  for (const tid of readdirSync(`/proc/${pid}/task`)) {
    const stat = readFileSync(`/proc/${pid}/task/${tid}/stat`, 'utf8')
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
    const name = tid === String(pid) ? 'event loop' : stat.slice(stat.indexOf('(') + 1, -1)
    const [userMs, systemMs] = [Number(fields[11]) * 10, Number(fields[12]) * 10]
    threads.set(tid, { name: name.split(')')[0] ?? '', userMs, systemMs })
  }
  return threads
}

/** Sums by thread name. The time of threads that have exited is lost. */
function spentBetween(before: ReadonlyMap<string, Spent>, after: ReadonlyMap<string, Spent>) {
  const byName = new Map<string, Spent>()
  for (const [tid, { name, userMs, systemMs }] of after) {
    const then = before.get(tid)
    const sum = byName.get(name)
    byName.set(name, {
      name,
      userMs: (sum?.userMs ?? 0) + userMs - (then?.userMs ?? 0),
      systemMs: (sum?.systemMs ?? 0) + systemMs - (then?.systemMs ?? 0),
    })
  }
  return [...byName.values()].sort((a, b) => b.userMs + b.systemMs - a.userMs - a.systemMs)
}

/** `processes` maps the names in the tables to pids. */
export async function printCpu(
  { target, request }: Side,
  processes: Readonly<Record<string, number>>,
  durationMs: number,
  connections: number,
): Promise<void> {
  const before = Object.values(processes).map(threadsOf)
  const recording = startPerf(Object.values(processes), durationMs)
  const { perSecond } = await runLoad({ target, request, connections, durationMs })
  const calls = (perSecond * (durationMs + warmUpMs)) / 1000
  console.log(`\n${connections} connections, ${Math.round(perSecond)} calls/s: CPU µs/call`)
  const rows = Object.entries(processes).flatMap(([process, pid], at) =>
    spentBetween(before[at] ?? new Map(), threadsOf(pid))
      .filter(({ userMs, systemMs }) => userMs + systemMs > 0)
      .map(({ name, userMs, systemMs }) => {
        const [user, system] = [(userMs * 1000) / calls, (systemMs * 1000) / calls]
        return [process, name, user, system, user + system]
      }),
  )
  table([['node', 'thread', 'user', 'system', 'together'], ...rows])
  await recording?.print(processes)
}

function startPerf(pids: readonly number[], durationMs: number) {
  if (Bun.which('perf') === null) return undefined
  const path = join(tmpdir(), `fnd-perf-${process.pid}`)
  const record = ['perf', 'record', '-q', '-e', 'cpu-clock', '-F', '997', '-o', path]
  const during = ['-p', pids.join(','), '--', 'sleep', String(durationMs / 1000)]
  const recorder = Bun.spawn([...record, ...during], { stdout: 'ignore', stderr: 'ignore' })
  return {
    async print(processes: Readonly<Record<string, number>>): Promise<void> {
      await recorder.exited
      for (const [name, pid] of Object.entries(processes)) {
        for (const sort of ['dso', 'symbol']) {
          const args = ['-q', '--stdio', '--percentage', 'relative', '--percent-limit', '1']
          // Without the pid as a sort key, perf merges equal symbols of both processes.
          const chosen = ['--sort', `pid,${sort}`, '--pid', String(pid)]
          const report = ['perf', 'report', '-i', path, ...args, ...chosen]
          const text = Bun.spawnSync(report, { stderr: 'ignore' }).stdout.toString()
          const lines = text.split('\n').filter(line => line.trim() !== '')
          console.log(`\n${name}, samples by ${sort}\n${lines.slice(0, 25).join('\n')}`)
        }
      }
      await Bun.file(path).delete()
    },
  }
}
