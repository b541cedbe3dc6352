/**
 * Stops all that the runner's jobs have started: servers, Docker daemons, containers and machines.
 * Other runs may share the machine, so a process is chosen only by its ancestry, never by its name.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { WNOHANG } from '../../src/linux/constants.ts'
import { fileSyscall as syscall } from '../../src/linux/libc.ts'

const PR_SET_CHILD_SUBREAPER = 36
/** Both waits together stay below the 10 s that callers commonly allow before they kill. */
const graceMs = 5000
const killMs = 3000
const pollMs = 50

interface Process {
  readonly pid: number
  readonly parent: number
  readonly hasExited: boolean
}

function readProcess(pid: number): Process[] {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
    // A process also shows as a zombie if only its first thread has exited.
    const [state, parent, threads] = [fields[0], Number(fields[1]), Number(fields[17])]
    return [{ pid, parent, hasExited: state === 'Z' && threads <= 1 }]
  } catch {
    // The process has exited meanwhile.
    return []
  }
}

function listProcesses(): Process[] {
  return readdirSync('/proc').map(Number).filter(Number.isInteger).flatMap(readProcess)
}

function listDescendants(): number[] {
  const byParent = Map.groupBy(listProcesses(), ({ parent }) => parent)
  const found = new Set(byParent.get(process.pid))
  for (const { pid } of found) for (const child of byParent.get(pid) ?? []) found.add(child)
  return [...found].filter(({ hasExited }) => !hasExited).map(({ pid }) => pid)
}

/**
 * Makes this process the parent of each descendant whose own parent exits. A daemon such as a
 * containerd shim would otherwise pass to init, and could no longer be told from another run's.
 * Like init, this process then reaps them, but not the children for which Bun waits (`isAwaited`).
 */
export function adoptOrphans(isAwaited: (pid: number) => boolean): void {
  const result = syscall('prctl', PR_SET_CHILD_SUBREAPER, 1)
  if (result < 0) throw new Error(`The runner cannot adopt its jobs' daemons: errno ${-result}.`)
  process.on('SIGCHLD', () => reapChildren(isAwaited))
}

function reapChildren(isAwaited: (pid: number) => boolean = () => false): void {
  for (const { pid, parent, hasExited } of listProcesses()) {
    if (parent === process.pid && hasExited && !isAwaited(pid)) syscall('wait4', pid, 0, WNOHANG)
  }
}

/** Sends the signal once to each descendant, also to new ones. Returns those that outlast it. */
function signalUntilGone(signal: NodeJS.Signals, timeoutMs: number): number[] {
  const deadlineMs = performance.now() + timeoutMs
  const signalled = new Set<number>()
  for (;;) {
    // The init of a pid namespace cannot exit until all processes in there have been reaped.
    reapChildren()
    const left = listDescendants()
    if (left.length === 0 || performance.now() > deadlineMs) return left
    for (const pid of left.filter(one => !signalled.has(one))) {
      signalled.add(pid)
      try {
        process.kill(pid, signal)
      } catch {
        // The process has exited meanwhile, or stays in the list and is reported.
      }
    }
    Bun.sleepSync(pollMs)
  }
}

/** Blocks until they are gone, so that the scheduler starts no further job meanwhile. */
export function stopDescendants(): void {
  signalUntilGone('SIGTERM', graceMs)
  const left = signalUntilGone('SIGKILL', killMs)
  if (left.length > 0) console.error(`These processes of the jobs did not exit: ${left.join(' ')}`)
}
