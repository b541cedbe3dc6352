/** What becomes of the processes that a job of a real runner has started. */
import { expect, test } from 'bun:test'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { root } from '../../scripts/testing/command.ts'
import { isAlive } from '../processes.ts'
import { temporaryDir } from '../store/sample.ts'
import { until } from '../until.ts'

/** The runner's only job is a shell script, whose `$0` is a file for process ids. */
function startRunner(script: string, pidFile: string) {
  const command = JSON.stringify(['bash', '-c', script, pidFile])
  const source = `
    import { runCommand } from './scripts/testing/command.ts'
    import { exitWithCounts, runSteps } from './scripts/testing/runner.ts'
    const run = async () => {
      const { code, ...result } = await runCommand(${command})
      return { ...result, passed: code === 7 ? 1 : 0, failed: code === 7 ? 0 : 1 }
    }
    const job = { name: 'job', sharing: 'normal', expected: { seconds: 1, cpuSeconds: 1 }, run }
    await exitWithCounts(() => runSteps([{ name: 'step', jobs: [job] }], { onPassed() {} }))`
  return Bun.spawn([process.execPath, '-e', source], { cwd: root, stdout: 'ignore' })
}

function waitForPids(pidFile: string, count: number): Promise<number[]> {
  return until(() => {
    const lines = existsSync(pidFile) ? readFileSync(pidFile, 'utf8').match(/\d+\n/g) : null
    return lines?.length === count ? lines.map(Number) : undefined
  })
}

/** A daemon has no parent, and shares neither group nor variables with its job, which is `$1`. */
const daemon = (script: string) => `(set -m; env -i sh -c '${script}' "$0" $$ &)`
const stay = 'echo $$ >> "$0"; exec sleep 100'

test('SIGTERM ends the servers and daemons of a job, and no other process', async () => {
  using dir = temporaryDir()
  const pidFile = join(dir.path, 'pids')
  await using other = Bun.spawn(['sleep', '100'])
  // Like the init of a machine, this daemon cannot exit until another process has been reaped.
  const graceful = `stop() { while [ -e /proc/$1 ]; do sleep 0.1; done; : > "$0.stopped"; exit; }
    trap "stop $1" TERM; echo $$ >> "$0"; while :; do sleep 1; done`
  const script = [`sh -c '${stay}' "$0" &`, daemon(graceful), daemon(`trap "" TERM; ${stay}`), stay]
  await using runner = startRunner(script.join('\n'), pidFile)
  const pids = await waitForPids(pidFile, 4)
  runner.kill('SIGTERM')
  expect(await runner.exited).toBe(130)
  expect(pids.filter(isAlive)).toEqual([])
  expect(existsSync(`${pidFile}.stopped`)).toBe(true)
  expect(isAlive(other.pid)).toBe(true)
})

test('a daemon that exits is reaped at once, and one that stays ends with the run', async () => {
  using dir = temporaryDir()
  const pidFile = join(dir.path, 'pids')
  const quiet = 'exec > /dev/null 2>&1'
  const untilReleased = 'until [ -e "$0.go" ]; do sleep 0.05; done; exit 7'
  const script = [quiet, daemon(stay), daemon(stay), untilReleased]
  await using runner = startRunner(script.join('\n'), pidFile)
  const pids = await waitForPids(pidFile, 2)
  process.kill(Number(pids[0]), 'SIGKILL')
  await until(() => !existsSync(`/proc/${pids[0]}`))
  await Bun.write(`${pidFile}.go`, '')
  expect(await runner.exited).toBe(0)
  expect(pids.filter(isAlive)).toEqual([])
})
