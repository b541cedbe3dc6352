/** Runs the command of a job, and collects its output and its time. */
import { join } from 'node:path'
import type { Subprocess } from 'bun'
import type { Time } from './job.ts'

export const root = join(import.meta.dir, '../..')

/** A prefix that runs a command in a network with only loopback. */
export const inOwnNetwork = ['unshare', '--net', 'sh', '-c', 'ip link set lo up && exec "$@"', 'sh']

const timeoutMinutes = 20

export interface CommandResult extends Time {
  readonly code: number
  /** Standard output and standard error. */
  readonly output: string
}

const running = new Set<Subprocess>()

export async function runCommand(command: readonly string[]): Promise<CommandResult> {
  const startedMs = performance.now()
  const child = Bun.spawn([...command], {
    cwd: root,
    stdin: 'ignore',
    stdout: 'pipe',
    stderr: 'pipe',
    env: { ...process.env, NO_COLOR: '1', npm_config_update_notifier: 'false' },
  })
  running.add(child)
  const chunks: Uint8Array[] = []
  const timer = setTimeout(() => {
    chunks.push(Buffer.from(`\nerror: killed after ${timeoutMinutes} minutes\n`))
    // A runner needs SIGTERM to stop what it has started.
    child.kill('SIGTERM')
    setTimeout(() => child.kill('SIGKILL'), 10_000).unref()
  }, timeoutMinutes * 60_000)
  const collect = async (stream: ReadableStream<Uint8Array>) => {
    for await (const chunk of stream) chunks.push(chunk)
  }
  const closed = Promise.all([collect(child.stdout), collect(child.stderr)])
  const code = await child.exited
  clearTimeout(timer)
  // A process that a test left behind may hold the pipes open; it is not waited for.
  await Promise.race([closed, Bun.sleep(2000)])
  running.delete(child)
  return {
    code,
    output: Buffer.concat(chunks).toString().trim(),
    seconds: (performance.now() - startedMs) / 1000,
    cpuSeconds: Number(child.resourceUsage()?.cpuTime.total ?? 0) / 1e6,
  }
}

export function isRunningCommand(pid: number): boolean {
  return running.values().some(child => child.pid === pid)
}
