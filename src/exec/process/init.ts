/**
 * Pid 1 for the namespace of a program, which cannot be relied on to reap orphans. The init only
 * sleeps, with SIGCHLD ignored: the kernel then reaps for it. It stays root, out of the program's
 * reach, and the program stays fnd's own child, so that fnd gets its exit status.
 */
import { closeSync, openSync, writeSync } from 'node:fs'
import { constants } from 'node:os'
import {
  AT_EMPTY_PATH,
  CLONE_NEWPID,
  CLOSE_RANGE_CLOEXEC,
  MFD_CLOEXEC,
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

const ignore = BigUint64Array.of(BigInt(SIG_IGN), 0n, 0n, 0n)

/**
 * Runs `program` as the second process of a new pid namespace. Where the host refuses an init, as
 * with `vm.memfd_noexec`, the program is pid 1 itself. Throws `SyscallError`.
 */
export function launchWithInit(program: Script, cloneFlags: number, rootFd: number): Spawned {
  using fds = new DisposableStack()
  const namespaceOf = (pid: number | 'self') =>
    fds.adopt(openSync(`/proc/${pid}/ns/pid`, 'r'), closeSync)
  const ownFd = namespaceOf('self')
  let initPid: number
  try {
    // A no-op that proves that fnd can return to its own namespace.
    mustSyscall('setns', ownFd, CLONE_NEWPID)
    initPid = startInit(cloneFlags, rootFd)
  } catch (cause) {
    if (!(cause instanceof SyscallError)) throw cause
    const { EPERM, EACCES } = constants.errno
    if (cause.errno !== EPERM && cause.errno !== EACCES) throw cause
    return program.launch(cloneFlags | CLONE_NEWPID)
  }
  try {
    return { pid: program.launch(cloneFlags, { fd: namespaceOf(initPid), ownFd }).pid, initPid }
  } catch (cause) {
    process.kill(initPid, 'SIGKILL')
    reap(initPid, true)
    throw cause
  }
}

/** The init shares the instance's root and network isolation, because /proc/1 exposes both. */
function startInit(cloneFlags: number, rootFd: number): number {
  using fds = new DisposableStack()
  const script = new Script()
    .must('setsid')
    .must('setns', rootFd, 0)
    .must('rt_sigaction', constants.signals.SIGCHLD, ignore, 0, sigsetBytes)
  addPause(script, fds, 'must')
  return script.launch(cloneFlags | CLONE_NEWPID).pid
}

/**
 * Ends a script with a program that sleeps until it is killed. With `maybe`, the child just exits
 * on a host that refuses the program.
 */
export function addPause(script: Script, fds: DisposableStack, need: 'must' | 'maybe'): void {
  const fd = (need === 'must' ? mustSyscall : syscall)('memfd_create', 'init', MFD_CLOEXEC)
  if (fd < 0) return
  fds.adopt(fd, closeSync)
  writeSync(fd, pauseProgram(process.arch === 'arm64' ? 'arm64' : 'x64'))
  const argv = BigUint64Array.of(BigInt(script.addressOf('fnd-init')), 0n)
  script
    .must('prctl', PR_SET_PDEATHSIG, constants.signals.SIGKILL, 0, 0, 0)
    .must('close_range', 0, lastFd, CLOSE_RANGE_CLOEXEC)
  script[need]('execveat', fd, '', argv, new BigUint64Array(1), AT_EMPTY_PATH)
}
