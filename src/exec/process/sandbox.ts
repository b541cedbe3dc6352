/**
 * Restricts what a function process may see and use. The restrictions are system calls that run in
 * the child before exec (`Script`), so no untrusted instruction runs without them.
 *
 * Level `namespaces`: own root (read-only system directories, its bundle at /fn, a private /tmp),
 * own pid, ipc, uts and mount namespaces, own uid, no capabilities. Pid 1 of the namespace is an
 * init (`init.ts`), and the kernel kills the namespace with it: nothing can be left behind.
 * Level `process`: limits only.
 *
 * `openSandbox` finds out which level the host allows.
 */

import { closeSync } from 'node:fs'
import { constants } from 'node:os'
import { StartError } from '../../base/errors.ts'
import {
  AT_FDCWD,
  CAP_LAST_CAP,
  CAP_NET_ADMIN,
  CAP_NET_RAW,
  CLONE_NEWCGROUP,
  CLONE_NEWIPC,
  CLONE_NEWNET,
  CLONE_NEWNS,
  CLONE_NEWPID,
  CLONE_NEWUTS,
  MOUNT_ATTR_RDONLY,
  MOVE_MOUNT_F_EMPTY_PATH,
  MS_BIND,
  MS_NODEV,
  MS_NOEXEC,
  MS_NOSUID,
  O_CLOEXEC,
  O_RDWR,
  PR_CAP_AMBIENT,
  PR_CAP_AMBIENT_CLEAR_ALL,
  PR_CAPBSET_DROP,
  PR_SET_NO_NEW_PRIVS,
  PR_SET_PDEATHSIG,
  RLIMIT_CORE,
  RLIMIT_MEMLOCK,
  RLIMIT_NOFILE,
  RLIMIT_NPROC,
  SIG_SETMASK,
  TIOCSCTTY,
} from '../../linux/constants.ts'
import { SyscallError } from '../../linux/errors.ts'
import { readOrEmpty } from '../../linux/own-cgroups.ts'
import { lastFd, reap, Script, sigsetBytes, syscall } from '../../linux/syscall.ts'
import type { Identity } from './identity.ts'
import { addPause, launchWithInit, type Spawned } from './init.ts'
import { accountsDir, addAccounts, readHostAccounts } from './namespaces/accounts.ts'
import {
  probeRefusal,
  type Refusal,
  readPrivileges,
  unmetRequirement,
} from './namespaces/requirements.ts'
import { type OldRoot, openTemplate, openTree, type SandboxOptions } from './namespaces/root.ts'
import type { SharedPath, SharedPaths } from './namespaces/shared-paths.ts'
import { addSeccomp } from './seccomp.ts'
import { addBindWatch } from './sockets/socket-calls.ts'
import type { UidRange } from './uids.ts'

export const sandboxNodeDir = '/.fnd/node'

/** A mount on top of the host's file would disappear when the host replaces that file. */
const functionMountPoints = [
  ...['.fnd/node/', '.fnd/node/lib/', '.fnd/node/bin/', '.fnd/node/bin/node'],
  'etc/hosts',
]
const serviceMountPoints = [
  ...['var/', 'run/', 'home/', 'home/app/', '.fnd/rw/', '.fnd/commands/', '.fnd/transpiled/'],
  ...['dev/console', 'dev/shm/', ...functionMountPoints],
]

export interface ChildLimits {
  readonly pidsMax: number
  readonly openFilesMax: number
  readonly tmpBytesMax: number
}

/** The writable directories of a web service. */
export interface Mounts {
  /** The namespaces that the mounts need at level `process`. */
  readonly cloneFlags: number
  /** Further directories that the read-only root must have. */
  readonly mountPoints?: readonly string[]
  /** The home directory in /etc/passwd, instead of /tmp. */
  readonly home?: string
  /** `fds` is disposed of once the script has run. The mounts must not hide `shared`. */
  add(script: Script, uid: number, fds: DisposableStack, shared: readonly SharedPath[]): void
}

export interface ChildSpec {
  readonly path: string
  readonly argv: readonly string[]
  readonly env: Readonly<Record<string, string>>
  readonly cwd: string
  /** What becomes descriptors 0, 1 and 2; -1 for /dev/null. */
  readonly stdinFd: number
  readonly stdoutFd: number
  readonly stderrFd: number
  /** Descriptor 3: the memory of a runtime's `Tickets`, or a lifeline; -1 for none. */
  readonly extraFd: number
  /** Whether stdin becomes the child's controlling terminal. */
  readonly hasTerminal: boolean
  /** Open `cgroup.procs` files that the child joins first. */
  readonly cgroupFds: readonly number[]
  readonly limits: ChildLimits
  /** The socket over which the child sends the descriptor of its `SocketCalls`; -1 for none. */
  readonly bindsFd: number
  /** The processes of a shell command may connect to each other's ports. */
  readonly isShell?: boolean
  /** Used by level `namespaces` only. */
  readonly uid: number
  readonly identity: Identity
  readonly network: 'host' | 'none'
  /** The host directory to mount at /fn. */
  readonly fnDir: string | undefined
  readonly mounts?: Mounts | undefined
  /** Host paths to mount read-only, by their path in the sandbox, below `/.fnd`. */
  readonly tools?: Readonly<Record<string, string>> | undefined
  /** The file to mount at /etc/hosts, instead of a copy of the host's. It has the host name. */
  readonly hostsFile?: string | undefined
  /** A spare gets its /etc/hosts from `attach`. */
  readonly isSpare?: boolean
}

type Hosts = Pick<ChildSpec, 'hostsFile' | 'identity'>

/** Starts children at one level of isolation. */
export interface Sandbox {
  readonly level: 'namespaces' | 'process'
  /** Where fnd's executable, the runtime script and Ruby's preload are, as a child sees them. */
  readonly fndPath: string
  readonly runtimePath: string
  readonly rubyPath: string
  /** The directory of the commands that fnd offers to modules, as a child sees it. */
  readonly binDir: string
  /** Returns when the child is past exec. Throws `SyscallError`. */
  spawn(child: ChildSpec): Spawned
  /** Mounts /fn and /etc/hosts in a running spare. */
  attach(pid: number, fnDir: string, hosts: Hosts): void
  /** Changes when a new child would see other files of the host than the running ones. */
  filesStamp(): string
  close(): void
}

export interface OpenedSandbox {
  readonly sandbox: Sandbox
  /** Why the level is not `namespaces`. */
  readonly refusal?: Refusal
}

/** Opens the strongest level that the host allows. Throws `StartError`. */
export function openSandbox(
  options: SandboxOptions,
  uids: UidRange,
  paths: SharedPaths,
): OpenedSandbox {
  const privileges = readPrivileges()
  const refusal = unmetRequirement(privileges)
  if (refusal !== undefined) return { sandbox: plainSandbox(options), refusal }
  try {
    return { sandbox: namespaceSandbox(options, paths, uids.first) }
  } catch (cause) {
    if (!(cause instanceof SyscallError)) throw cause
    return { sandbox: plainSandbox(options), refusal: probeRefusal(privileges, cause.message) }
  }
}

function namespaceSandbox(options: SandboxOptions, paths: SharedPaths, probeUid: number): Sandbox {
  try {
    return new NamespaceSandbox(options, paths, 'unmounted', probeUid)
  } catch (cause) {
    if (!(cause instanceof SyscallError)) throw cause
    return new NamespaceSandbox(options, paths, 'covered', probeUid)
  }
}

export function plainSandbox(options: SandboxOptions): Sandbox {
  return new PlainSandbox(options)
}

class PlainSandbox implements Sandbox {
  readonly level = 'process'
  readonly fndPath: string
  readonly runtimePath: string
  readonly rubyPath: string
  readonly binDir: string

  constructor(options: SandboxOptions) {
    this.fndPath = options.fndPath
    this.runtimePath = options.runtimePath
    this.rubyPath = options.rubyPath
    this.binDir = options.binDir
  }

  spawn(child: ChildSpec): Spawned {
    const script = new Script().must('setsid')
    for (const fd of child.cgroupFds) script.must('write', fd, '0', 1)
    using fds = new DisposableStack()
    child.mounts?.add(script, child.uid, fds, [])
    addLimits(script, child, 'process')
    return addExec(script, child).launch(child.mounts?.cloneFlags ?? 0)
  }

  attach(): void {
    // The bundle is used from its directory on the host.
  }

  filesStamp(): string {
    return ''
  }

  close(): void {
    // Nothing is held.
  }
}

class NamespaceSandbox implements Sandbox {
  readonly level = 'namespaces'
  readonly fndPath = '/.fnd/fnd'
  readonly runtimePath = '/.fnd/worker.js'
  readonly rubyPath = '/.fnd/sync.rb'
  readonly binDir = '/.fnd/bin'
  readonly #options: SandboxOptions
  readonly #oldRoot: OldRoot
  /** The roots that instances start from. That of web services has more mount points. */
  readonly #templateFds = new Map<'function' | 'service', number>()
  readonly #paths: SharedPaths
  /** What the templates contain, and its stamp. */
  #shared: readonly SharedPath[]
  #accounts = readHostAccounts()
  #stamp: string

  constructor(options: SandboxOptions, paths: SharedPaths, oldRoot: OldRoot, probeUid: number) {
    this.#options = options
    this.#oldRoot = oldRoot
    this.#paths = paths
    this.#stamp = paths.stamp()
    this.#shared = paths.list('built-in')
    try {
      this.#probe(probeUid)
      if (paths.hasGiven) this.#addGivenPaths()
    } catch (cause) {
      this.close()
      throw cause
    }
  }

  /** This follows the probe, so that a bad path cannot pass for a host without namespaces. */
  #addGivenPaths(): void {
    this.close()
    this.#shared = this.#paths.list()
    try {
      this.#templateFd('function')
    } catch (cause) {
      if (!(cause instanceof SyscallError)) throw cause
      throw new StartError(`FND_SHARED_PATHS: cannot mount a path (${cause.message}); remove it`)
    }
  }

  spawn(child: ChildSpec): Spawned {
    const script = new Script().must('setsid')
    for (const fd of child.cgroupFds) script.must('write', fd, '0', 1)
    using fds = new DisposableStack()
    script.maybe('unshare', CLONE_NEWCGROUP)
    this.#addRoot(script, child.limits.tmpBytesMax, this.#rootFor(child.mounts, fds))
    addAccounts(script, this.#accounts, child.uid, child.mounts?.home ?? '/tmp')
    if (child.isSpare !== true) addHosts(script, child, fds)
    child.mounts?.add(script, child.uid, fds, this.#shared)
    if (child.fnDir !== undefined) addMount(script, child.fnDir, '/fn', fds)
    for (const [target, source] of Object.entries(child.tools ?? {}))
      addMount(script, source, target, fds)
    addLimits(script, child, 'namespaces')
    addIdentity(script, child.uid, child.identity.hostName)
    const net = child.network === 'none' ? CLONE_NEWNET : 0
    const flags = CLONE_NEWIPC | CLONE_NEWUTS | net
    addExec(script, child)
    const root = { fd: this.#templateFd('function'), binDir: this.binDir }
    return launchWithInit(script, child.identity.pid, flags, root)
  }

  attach(pid: number, fnDir: string, hosts: Hosts): void {
    using fds = new DisposableStack()
    const namespaceFd = fds.adopt(openNamespace(pid, 'mnt'), closeSync)
    const script = new Script().must('setns', namespaceFd, CLONE_NEWNS)
    addMount(script, fnDir, '/fn', fds)
    addHosts(script, hosts, fds)
    reap(script.launch(0).pid, true)
  }

  filesStamp(): string {
    return this.#paths.stamp()
  }

  close(): void {
    for (const fd of this.#templateFds.values()) closeSync(fd)
    this.#templateFds.clear()
  }

  /** Builds a template at its first use. */
  #templateFd(kind: 'function' | 'service'): number {
    const mountPoints = kind === 'service' ? serviceMountPoints : functionMountPoints
    const fd =
      this.#templateFds.get(kind) ??
      openTemplate(this.#options, this.#oldRoot, mountPoints, this.#shared)
    this.#templateFds.set(kind, fd)
    return fd
  }

  #rootFor(mounts: Mounts | undefined, fds: DisposableStack): number {
    const stamp = this.#paths.stamp()
    if (stamp !== this.#stamp) {
      this.close()
      this.#shared = this.#paths.list()
      this.#accounts = readHostAccounts()
      this.#stamp = stamp
    }
    if (!mounts?.mountPoints?.length) return this.#templateFd(mounts ? 'service' : 'function')
    const own = mounts.mountPoints.filter(path => path !== '/tmp').map(path => `${path.slice(1)}/`)
    const all = [...new Set([...serviceMountPoints, ...own])]
    return fds.adopt(openTemplate(this.#options, this.#oldRoot, all, this.#shared), closeSync)
  }

  #addRoot(script: Script, tmpBytesMax: number, rootFd: number): void {
    const flags = MS_NOSUID | MS_NODEV
    script
      .must('setns', rootFd, CLONE_NEWNS)
      .must('unshare', CLONE_NEWNS)
      .must('mount', 'proc', '/proc', 'proc', flags | MS_NOEXEC, 0)
      .must(
        'mount',
        'tmpfs',
        '/tmp',
        'tmpfs',
        flags,
        `mode=1777,size=${tmpBytesMax},nr_inodes=65536`,
      )
  }

  /** Runs only the setup in a child, so that a refusal shows now and not at the first call. */
  #probe(uid: number): void {
    const script = new Script()
    using fds = new DisposableStack()
    this.#addRoot(script, 65_536, this.#templateFd('function'))
    addMount(script, this.#options.binDir, '/fn', fds)
    addIdentity(script, uid, 'localhost')
    // If fnd runs in a chroot, entering a namespace leads to another root than the new one.
    script.must('chdir', this.binDir)
    // In a user namespace, some kernels refuse access to a child that has exited.
    addPause(script, fds, 'maybe')
    const { pid } = script.launch(CLONE_NEWPID | CLONE_NEWIPC | CLONE_NEWUTS)
    try {
      // Opening this needs the same permission as /proc/PID/root.
      closeSync(openNamespace(pid, 'user'))
    } finally {
      process.kill(pid, 'SIGKILL')
      reap(pid, true)
    }
  }
}

/** Mounts a path of the host read-only. */
function addMount(script: Script, source: string, target: string, fds: DisposableStack): void {
  const fd = fds.adopt(openTree(source, MOUNT_ATTR_RDONLY), closeSync)
  script.must('move_mount', fd, '', AT_FDCWD, target, MOVE_MOUNT_F_EMPTY_PATH)
}

/** Java and many others must be able to resolve the host name. */
function addHosts(script: Script, { hostsFile, identity }: Hosts, fds: DisposableStack): void {
  const path = '/etc/hosts'
  if (hostsFile !== undefined) return addMount(script, hostsFile, path, fds)
  const copy = `${accountsDir}/hosts`
  script
    .must('umask', 0o22)
    .writeFile(copy, `${readOrEmpty(path).trimEnd()}\n127.0.0.1 ${identity.hostName}\n`)
    .must('mount', copy, path, 0, MS_BIND, 0)
}

function addIdentity(script: Script, uid: number, hostName: string): void {
  script
    .must('sethostname', hostName, hostName.length)
    .must('setgroups', 0, 0)
    .must('setresgid', uid, uid, uid)
    .must('setresuid', uid, uid, uid)
    .must('mkdirat', AT_FDCWD, '/tmp/iofs', 0o700)
}

function openNamespace(pid: number, kind: 'mnt' | 'user'): number {
  const path = `/proc/${pid}/ns/${kind}`
  const fd = syscall('openat', AT_FDCWD, path, O_CLOEXEC, 0)
  if (fd < 0) throw new SyscallError(`open ${path}`, fd)
  return fd
}

function addLimits(script: Script, child: ChildSpec, level: Sandbox['level']): void {
  const limit = (which: number, max: number) =>
    script.must('prlimit64', 0, which, BigUint64Array.from([BigInt(max), BigInt(max)]), 0)
  limit(RLIMIT_CORE, 0)
  limit(RLIMIT_NOFILE, child.limits.openFilesMax)
  limit(RLIMIT_MEMLOCK, 65_536)
  // The kernel counts the processes of a uid, which at level `process` is fnd's own.
  if (level === 'namespaces') {
    limit(RLIMIT_NPROC, child.limits.pidsMax)
    for (let cap = 0; cap <= CAP_LAST_CAP; cap++)
      script.maybe('prctl', PR_CAPBSET_DROP, cap, 0, 0, 0)
  } else {
    // A child of root keeps its capabilities, but not those that fnd has for the virtual IP.
    for (const cap of [CAP_NET_ADMIN, CAP_NET_RAW])
      script.maybe('prctl', PR_CAPBSET_DROP, cap, 0, 0, 0)
  }
  // A capability that lets fnd bind port 443 without root would otherwise survive the execve.
  script.maybe('prctl', PR_CAP_AMBIENT, PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0)
  script.must('prctl', PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
}

const { SIGHUP, SIGINT, SIGKILL, SIGPIPE, SIGQUIT, SIGTERM, SIGXFSZ } = constants.signals
const ignoredByParent = [SIGHUP, SIGINT, SIGQUIT, SIGPIPE, SIGTERM, SIGXFSZ]

function addExec(script: Script, child: ChildSpec): Script {
  // A change of credentials clears the parent-death signal, so the signal is set afterwards.
  script.must('prctl', PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0).must('umask', 0o22)
  script.must('chdir', child.cwd)
  const stdio = [child.stdinFd, child.stdoutFd, child.stderrFd]
  if (child.extraFd >= 0) stdio.push(child.extraFd)
  stdio.forEach((fd, i) => {
    if (fd >= 0) script.must('dup3', fd, i, 0)
  })
  if (child.bindsFd < 0) script.must('close_range', stdio.length, lastFd, 0)
  stdio.forEach((fd, i) => {
    if (fd < 0) script.must('close', i).must('openat', AT_FDCWD, '/dev/null', O_RDWR, 0)
  })
  if (child.hasTerminal) script.must('ioctl', 0, TIOCSCTTY, 0)
  const byDefault = new BigUint64Array(4)
  if (child.bindsFd >= 0) addBindWatch(script, child.bindsFd, stdio.length, child.isShell)
  for (const signal of ignoredByParent)
    script.must('rt_sigaction', signal, byDefault, 0, sigsetBytes)
  addSeccomp(script)
  return script
    .must('rt_sigprocmask', SIG_SETMASK, new BigUint64Array(1), 0, sigsetBytes)
    .execve(child.path, child.argv, child.env)
}
