/** Gets a signal to a container: through its daemon, past a shell, or without the daemon. */
import type { Container as Handle } from 'dockerode'
import { systemClock } from '../../../base/time/clock.ts'
import { pollUntil } from '../../../base/time/wait.ts'
import { isSystemError } from '../../../linux/errors.ts'
import { DockerError } from '../daemon/engine.ts'
import { isInContainer } from '../resources/usage.ts'
import { findBehindShell, isRunning, signalNumberOf } from '../service/shell.ts'

export interface LocalContainer {
  readonly id: string
  /** The pid of the container's init process; undefined if it is not known. */
  readonly pid: number | undefined
}

export interface ShellTarget {
  readonly pid: number
  request(act: (handle: Handle) => Promise<unknown>): Promise<unknown>
  hasEnded(): boolean
  /** Adds a line to the container's output. */
  note(line: string): void
}

const shellPollMs = 25

/** Signals the programs that a service's shell runs. Returns how long it has waited for them. */
export async function stopBehindShell(
  target: ShellTarget,
  signal: string,
  graceMs: number,
): Promise<number> {
  const programs = findBehindShell(target.pid, signal)
  if (programs.length === 0) return 0
  const startMs = performance.now()
  const isWaiting = () => !target.hasEnded() && programs.some(isRunning)
  // Unless fnd is root, it may signal the programs only from inside.
  const pids = programs.map(({ innerPid }) => innerPid).join(' ')
  const Cmd = ['/bin/sh', '-c', `kill -${signalNumberOf(signal)} ${pids}`]
  try {
    await target.request(async handle => (await handle.exec({ Cmd })).start({ Detach: true }))
  } catch (cause) {
    if (!(cause instanceof DockerError)) throw cause
    if (isWaiting())
      target.note(`fnd: cannot pass ${signal} on to the programs of the shell: ${cause.message}\n`)
    return 0
  }
  const timeoutMs = startMs + graceMs - performance.now()
  await pollUntil(systemClock, () => !isWaiting(), { pollMs: shellPollMs, timeoutMs })
  return performance.now() - startMs
}

/** Returns whether the signal was sent, which needs root and a container on this machine. */
export function signalFromHost({ id, pid }: LocalContainer, signal: string): boolean {
  const number = signalNumberOf(signal)
  if (pid === undefined || !isInContainer(pid, id) || !Number.isInteger(number)) return false
  const behindShell = signal === 'SIGKILL' ? [] : findBehindShell(pid, signal)
  const receivers = behindShell.length > 0 ? behindShell : [{ pid }]
  try {
    for (const one of receivers) process.kill(one.pid, number)
    return true
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
    return false
  }
}

/** Checks for the container's exit without the daemon. False if its pid is not known. */
export function hasExitedOnHost({ id, pid }: LocalContainer): boolean {
  return pid !== undefined && !isInContainer(pid, id)
}
