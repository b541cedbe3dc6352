/**
 * Pid 1 for the namespace of an instance. A program cannot be relied on to reap orphans, and a
 * JavaScript runtime cannot tell them from the children that it waits for.
 *
 * The init only sleeps, with SIGCHLD ignored: the kernel then reaps for it. It stays root, out of
 * the program's reach, and the program stays fnd's own child, so that fnd gets its exit status.
 */
import { closeSync, openSync, writeSync } from 'node:fs'
import { constants } from 'node:os'
import {
  AT_EMPTY_PATH,
  AT_FDCWD,
  CLONE_NEWNET,
  CLONE_NEWNS,
  CLONE_NEWPID,
  CLOSE_RANGE_CLOEXEC,
  MFD_CLOEXEC,
  MS_NODEV,
  MS_NOEXEC,
  MS_NOSUID,
  O_CLOEXEC,
  O_WRONLY,
  PR_SET_PDEATHSIG,
  SIG_IGN,
} from '../../linux/constants.ts'
import { SyscallError } from '../../linux/errors.ts'
import { lastFd, mustSyscall, reap, Script, sigsetBytes, syscall } from '../../linux/syscall.ts'
import { pauseProgram } from '../host/pause-program.ts'

export interface Spawned {
  readonly pid: number
  /** A second child, to be killed and reaped after the first. Its exit destroys the namespace. */
  readonly initPid?: number
}

/** The file system of the init. `binDir` is the directory with `initFile`, as seen from inside. */
interface InitRoot {
  readonly fd: number
  readonly binDir: string
}

/** The init as a file, for hosts that forbid executables in memory, as with `vm.memfd_noexec`. */
export const initFile = {
  name: 'fnd-init',
  bytes: pauseProgram(process.arch === 'arm64' ? 'arm64' : 'x64'),
} as const

const ignore = BigUint64Array.of(BigInt(SIG_IGN), 0n, 0n, 0n)
const { EPERM, EACCES, ENOSYS, ENOEXEC } = constants.errno

/**
 * Runs `program` as the second process of a new pid namespace, with the pid `innerPid` there. Where
 * the host refuses an init, the program is pid 1 itself, and inherits the orphans. Throws
 * `SyscallError`.
 */
export function launchWithInit(
  program: Script,
  innerPid: number,
  cloneFlags: number,
  root: InitRoot,
): Spawned {
  using fds = new DisposableStack()
  const namespaceOf = (pid: number | 'self') =>
    fds.adopt(openSync(`/proc/${pid}/ns/pid`, 'r'), closeSync)
  const ownFd = namespaceOf('self')
  const initPid = unlessRefused(() => {
    // A no-op that proves that fnd can return to its own namespace.
    mustSyscall('setns', ownFd, CLONE_NEWPID)
    const start = (from: 'memory' | 'file') => startInit(innerPid, cloneFlags, root, from)
    return unlessRefused(() => start('memory')) ?? start('file')
  })
  if (initPid === undefined) return program.launch(cloneFlags | CLONE_NEWPID)
  try {
    return { pid: program.launch(cloneFlags, { fd: namespaceOf(initPid), ownFd }).pid, initPid }
  } catch (cause) {
    process.kill(initPid, 'SIGKILL')
    reap(initPid, true)
    throw cause
  }
}

function unlessRefused(start: () => number): number | undefined {
  try {
    return start()
  } catch (cause) {
    if (!(cause instanceof SyscallError)) throw cause
    if (![EPERM, EACCES, ENOSYS, ENOEXEC].includes(cause.errno)) throw cause
    return undefined
  }
}

/**
 * The init shares the instance's root and network isolation, because /proc/1 exposes both. Further
 * namespaces would only slow the start.
 */
function startInit(
  nextPid: number,
  cloneFlags: number,
  root: InitRoot,
  from: 'memory' | 'file',
): number {
  using fds = new DisposableStack()
  const script = new Script()
    .must('setsid')
    .must('setns', root.fd, 0)
    .must('rt_sigaction', constants.signals.SIGCHLD, ignore, 0, sigsetBytes)
  addNextPid(script, nextPid, fds)
  if (from === 'memory') addPause(script, fds, 'must')
  else addExec(script, 'must', AT_FDCWD, `${root.binDir}/${initFile.name}`)
  return script.launch((cloneFlags & CLONE_NEWNET) | CLONE_NEWPID).pid
}

/**
 * The file sets the last pid in the namespace of whoever writes to it. A kernel may lack the file,
 * and then the next pid stays 2.
 */
function addNextPid(script: Script, pid: number, fds: DisposableStack): void {
  const path = '/proc/sys/kernel/ns_last_pid'
  const text = String(pid - 1)
  const fd = syscall('openat', AT_FDCWD, path, O_WRONLY | O_CLOEXEC, 0)
  if (fd >= 0) {
    script.maybe('write', fds.adopt(fd, closeSync), text, text.length)
    return
  }
  // Containers have a read-only /proc/sys. The file is opened as descriptor 0 in a new /proc.
  script
    .must('unshare', CLONE_NEWNS)
    .maybe('mount', 'proc', '/proc', 'proc', MS_NOSUID | MS_NODEV | MS_NOEXEC, 0)
    .maybe('close', 0)
    .maybe('openat', AT_FDCWD, path, O_WRONLY, 0)
    .maybe('write', 0, text, text.length)
}

/**
 * Ends a script with a program that sleeps until it is killed. With `maybe`, the child just exits
 * on a host that refuses the program.
 */
export function addPause(script: Script, fds: DisposableStack, need: 'must' | 'maybe'): void {
  const fd = (need === 'must' ? mustSyscall : syscall)('memfd_create', 'init', MFD_CLOEXEC)
  if (fd < 0) return
  fds.adopt(fd, closeSync)
  writeSync(fd, initFile.bytes)
  addExec(script, need, fd, '')
}

function addExec(script: Script, need: 'must' | 'maybe', fd: number, path: string): void {
  const argv = BigUint64Array.of(BigInt(script.addressOf(initFile.name)), 0n)
  script
    .must('prctl', PR_SET_PDEATHSIG, constants.signals.SIGKILL, 0, 0, 0)
    .must('close_range', 0, lastFd, CLOSE_RANGE_CLOEXEC)
  script[need]('execveat', fd, path, argv, new BigUint64Array(1), AT_EMPTY_PATH)
}
