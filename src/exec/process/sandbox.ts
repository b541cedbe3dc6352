/**
 * Restricts what a function process may see and use. The restrictions are system calls that run in
 * the child before exec (`Script`), so no untrusted instruction runs without them.
 *
 * Level `namespaces`: own root (read-only system directories, its bundle at /fn, a private /tmp),
 * own pid, ipc, uts and mount namespaces, own uid, no capabilities. The first process is pid 1 of
 * its namespace, and the kernel kills the namespace with it: nothing can be left behind.
 * Level `process`: limits only.
 *
 * Needs Linux 5.12 (`mount_setattr`) and CAP_SYS_ADMIN; `openSandbox` probes for both.
 */

import { closeSync, existsSync, lstatSync, mkdirSync, readlinkSync, realpathSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { processesHardMax } from '../host.ts'
import { addBindWatch } from './binds.ts'
import { etcPaths, etcStamp } from './etc.ts'
import { launchWithInit, type Spawned } from './init.ts'
import { reap, Script, SyscallError, syscall } from './libc.ts'
import { addSeccomp } from './seccomp.ts'

const cloneNewMount = 0x0002_0000
const cloneNewCgroup = 0x0200_0000
const cloneNewUts = 0x0400_0000
const cloneNewIpc = 0x0800_0000
const cloneNewPid = 0x2000_0000
const cloneNewNet = 0x4000_0000
const cloneFiles = 0x400

const mountReadOnly = 1
const mountNoSuid = 2
const mountNoDev = 4
const mountNoExec = 8
const mountBind = 0x1000
const mountRecursive = 0x4000
const mountPrivate = 0x4_0000
const detach = 2

const atCwd = -100
const emptyPath = 0x1000
const recursively = 0x8000
const openPath = 0o2000000
const regularFile = 0o100000

/** `struct mount_attr`: set, clear, propagation, userns. */
const readOnlyAttr = BigUint64Array.from([BigInt(mountReadOnly | mountNoSuid), 0n, 0n, 0n])
const readOnlyNoDevAttr = BigUint64Array.from([
  BigInt(mountReadOnly | mountNoSuid | mountNoDev),
  0n,
  0n,
  0n,
])
const noDevAttr = BigUint64Array.from([BigInt(mountNoDev), 0n, 0n, 0n])
const attrBytes = 32

export const systemDirs = ['/usr', '/bin', '/sbin', '/lib', '/lib32', '/lib64', '/libx32', '/nix']
/** Every host's name service resolves it, as Java needs for the machine's own name. */
const hostName = 'localhost'
const serviceMountPoints = [
  ...['var/', 'run/', 'home/', 'home/app/', '.fnd/rw/', '.fnd/commands/', '.fnd/transpiled/'],
  ...['.fnd/node/', '.fnd/node/lib/', '.fnd/node/bin/', '.fnd/node/bin/node', 'dev/console'],
  // A mount on top of the host's file would go when the host replaces that file.
  ...['etc/passwd', 'etc/group'],
]
const devices = ['null', 'zero', 'full', 'random', 'urandom', 'tty']
const deviceLinks = [
  ['/proc/self/fd', 'fd'],
  ['/proc/self/fd/0', 'stdin'],
  ['/proc/self/fd/1', 'stdout'],
  ['/proc/self/fd/2', 'stderr'],
  ['/tmp', 'shm'],
] as const

export interface ChildLimits {
  readonly pidsMax: number
  readonly openFilesMax: number
  readonly tmpBytesMax: number
}

/** The writable directories of a web service. */
export interface Mounts {
  /** Namespaces that they need at level `process`. */
  readonly cloneFlags: number
  /** Further directories that the read-only root must have. */
  readonly mountPoints?: readonly string[]
  /** `fds` is disposed of once the script has run. */
  add(script: Script, uid: number, fds: DisposableStack): void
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
  /** Whether stdin becomes its controlling terminal. */
  readonly hasTerminal: boolean
  /** Open `cgroup.procs` files that the child joins first. */
  readonly cgroupFds: readonly number[]
  readonly limits: ChildLimits
  /** The socket over which the child sends the descriptor of its `BindWatch`; -1 for none. */
  readonly bindsFd: number
  /** Used by level `namespaces` only. */
  readonly uid: number
  readonly sharedUid?: number | undefined
  readonly needsInit?: boolean
  readonly network: 'host' | 'none'
  /** The host directory to mount at /fn. */
  readonly fnDir: string | undefined
  readonly mounts?: Mounts | undefined
}

/** Starts children at one level of isolation. */
export interface Sandbox {
  readonly level: 'namespaces' | 'process'
  /** Where fnd's executable, the runtime script and Ruby's preload are, as a child sees them. */
  readonly fndPath: string
  readonly runtimePath: string
  readonly rubyPath: string
  /** The same for the commands that fnd offers to modules. */
  readonly binDir: string
  /** Returns when the child is past exec. Throws `SyscallError`. */
  spawn(child: ChildSpec): Spawned
  /** Mounts a host directory at /fn of a running child that has none yet. */
  attach(pid: number, fnDir: string): void
  close(): void
}

export interface SandboxOptions {
  /** An empty directory on which the new root is mounted, in a namespace of its own. */
  readonly mountPoint: string
  readonly fndPath: string
  readonly runtimePath: string
  readonly rubyPath: string
  readonly binDir: string
}

/** Opens the strongest level that the host allows; `refusal` says why it is not `namespaces`. */
export function openSandbox(options: SandboxOptions): { sandbox: Sandbox; refusal: string } {
  if (process.geteuid?.() !== 0) {
    return { sandbox: plainSandbox(options), refusal: 'fnd does not run as root' }
  }
  try {
    return { sandbox: new NamespaceSandbox(options), refusal: '' }
  } catch (cause) {
    if (!(cause instanceof SyscallError)) throw cause
    const refusal = `cannot create namespaces: ${cause.message}`
    return { sandbox: plainSandbox(options), refusal }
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
    child.mounts?.add(script, child.uid, fds)
    addLimits(script, child, 'process')
    return addExec(script, child).launch(child.mounts?.cloneFlags ?? 0)
  }

  attach(): void {
    // The bundle is used from its directory on the host.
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
  /** The roots that instances start from. That of web services has more mount points. */
  readonly #templateFds = new Map<'function' | 'service', number>()
  #etcStamp = ''

  constructor(options: SandboxOptions) {
    this.#options = options
    try {
      this.#probe()
    } catch (cause) {
      this.close()
      throw cause
    }
  }

  spawn(child: ChildSpec): Spawned {
    const script = new Script().must('setsid')
    for (const fd of child.cgroupFds) script.must('write', fd, '0', 1)
    using fds = new DisposableStack()
    const fnFd = child.fnDir === undefined ? -1 : openTree(child.fnDir)
    try {
      script.maybe('unshare', cloneNewCgroup)
      this.#addRoot(script, child.limits.tmpBytesMax, this.#rootFor(child.mounts, fds))
      child.mounts?.add(script, child.uid, fds)
      if (fnFd >= 0) script.must('move_mount', fnFd, '', atCwd, '/fn', 4)
      script.must('sethostname', hostName, hostName.length)
      addLimits(script, child, 'namespaces')
      script
        .must('setgroups', 0, 0)
        .must('setresgid', child.uid, child.uid, child.uid)
        .must('setresuid', child.uid, child.uid, child.uid)
        .must('mkdirat', atCwd, '/tmp/iofs', 0o700)
      const net = child.network === 'none' ? cloneNewNet : 0
      const flags = cloneNewIpc | cloneNewUts | net
      addExec(script, child)
      if (child.needsInit !== true) return script.launch(flags | cloneNewPid)
      return launchWithInit(script, flags, this.#templateFd('function'))
    } finally {
      if (fnFd >= 0) closeSync(fnFd)
    }
  }

  attach(pid: number, fnDir: string): void {
    const fnFd = openTree(fnDir)
    const namespaceFd = openNamespace(pid)
    try {
      const { pid: helper } = new Script()
        .must('setns', namespaceFd, cloneNewMount)
        .must('move_mount', fnFd, '', atCwd, '/fn', 4)
        .launch(0)
      reap(helper, true)
    } finally {
      closeSync(namespaceFd)
      closeSync(fnFd)
    }
  }

  close(): void {
    for (const fd of this.#templateFds.values()) closeSync(fd)
    this.#templateFds.clear()
  }

  /** Builds a template at its first use. */
  #templateFd(kind: 'function' | 'service'): number {
    const mountPoints = kind === 'service' ? serviceMountPoints : []
    const fd = this.#templateFds.get(kind) ?? openTemplate(this.#options, mountPoints)
    this.#templateFds.set(kind, fd)
    return fd
  }

  #rootFor(mounts: Mounts | undefined, fds: DisposableStack): number {
    const stamp = etcStamp()
    if (stamp !== this.#etcStamp) this.close()
    this.#etcStamp = stamp
    if (!mounts?.mountPoints?.length) return this.#templateFd(mounts ? 'service' : 'function')
    const own = mounts.mountPoints.filter(path => path !== '/tmp').map(path => `${path.slice(1)}/`)
    const all = [...new Set([...serviceMountPoints, ...own])]
    return fds.adopt(openTemplate(this.#options, all), closeSync)
  }

  #addRoot(script: Script, tmpBytesMax: number, rootFd: number): void {
    const flags = mountNoSuid | mountNoDev
    script
      .must('setns', rootFd, cloneNewMount)
      .must('unshare', cloneNewMount)
      .must('mount', 'proc', '/proc', 'proc', flags | mountNoExec, 0)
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
  #probe(): void {
    const script = new Script()
    using fds = new DisposableStack()
    this.#addRoot(script, 65_536, this.#rootFor(undefined, fds))
    const { pid } = script.launch(cloneNewPid | cloneNewIpc | cloneNewUts)
    reap(pid, true)
  }
}

/** Returns a descriptor for a detached, read-only mount of a directory. */
function openTree(path: string): number {
  const fd = syscall('open_tree', atCwd, path, openPath | 1)
  if (fd < 0) throw new SyscallError(`open_tree ${path}`, fd)
  const result = syscall('mount_setattr', fd, '', emptyPath, readOnlyNoDevAttr, attrBytes)
  if (result >= 0) return fd
  closeSync(fd)
  throw new SyscallError('mount_setattr', result)
}

function openNamespace(pid: number): number {
  const fd = syscall('openat', atCwd, `/proc/${pid}/ns/mnt`, openPath, 0)
  if (fd < 0) throw new SyscallError(`open the mount namespace of ${pid}`, fd)
  return fd
}

/**
 * Builds the root that every instance starts from, in a mount namespace of its own, and returns
 * the descriptor that keeps it. The builder shares descriptors with fnd, and nothing else.
 */
function openTemplate(options: SandboxOptions, mountPoints: readonly string[] = []): number {
  mkdirSync(options.mountPoint, { recursive: true })
  const root = options.mountPoint
  const script = new Script()
    .must('openat', atCwd, '/proc/thread-self/ns/mnt', openPath, 0)
    .must('umask', 0o22)
    .must('mount', 'none', '/', 0, mountRecursive | mountPrivate, 0)
    .must('mount', 'tmpfs', root, 'tmpfs', mountNoSuid, 'mode=0755,size=1m,nr_inodes=4096')
  for (const dir of ['etc', 'dev', 'proc', 'tmp', 'fn', '.fnd']) {
    script.must('mkdirat', atCwd, join(root, dir), 0o755)
  }
  for (const path of mountPoints) {
    if (path.endsWith('/')) script.must('mkdirat', atCwd, join(root, path), 0o755)
    else script.must('mknodat', atCwd, join(root, path), regularFile | 0o644, 0)
  }
  for (const dir of systemDirs) addSystemDir(script, root, dir)
  for (const path of etcPaths().filter(one => !mountPoints.includes(one.slice(1)))) {
    const names = path.split('/')
    for (let end = 3; end < names.length; end++) {
      script.maybe('mkdirat', atCwd, join(root, ...names.slice(0, end)), 0o755)
    }
    addBind(script, realpathSync(path), join(root, path))
  }
  addBind(script, options.fndPath, join(root, '.fnd/fnd'))
  addBind(script, options.runtimePath, join(root, '.fnd/worker.js'))
  addBind(script, options.rubyPath, join(root, '.fnd/sync.rb'))
  addBind(script, options.binDir, join(root, '.fnd/bin'))
  script.must('mount_setattr', atCwd, root, recursively, noDevAttr, attrBytes)
  for (const path of devices.map(name => `/dev/${name}`).filter(existsSync)) {
    addBind(script, path, join(root, path))
  }
  for (const [target, name] of deviceLinks) {
    script.must('symlinkat', target, atCwd, join(root, 'dev', name))
  }
  script
    .must('chdir', root)
    // The old root is stacked on the new one, and then unmounted (pivot_root(2)).
    .must('pivot_root', '.', '.')
    .must('umount2', '.', detach)
    .must('mount_setattr', atCwd, '/', recursively, readOnlyAttr, attrBytes)
  try {
    const { pid, results } = script.launch(cloneNewMount | cloneFiles)
    reap(pid, true)
    return results[0] ?? -1
  } catch (cause) {
    const fd = cause instanceof SyscallError ? (cause.results[0] ?? -1) : -1
    if (fd >= 0) closeSync(fd)
    throw cause
  }
}

function addSystemDir(script: Script, root: string, dir: string): void {
  if (!existsSync(dir)) return
  if (lstatSync(dir).isSymbolicLink()) {
    script.must('symlinkat', readlinkSync(dir), atCwd, join(root, dir))
  } else {
    addBind(script, dir, join(root, dir))
  }
}

function addBind(script: Script, source: string, target: string): void {
  if (lstatSync(source).isDirectory()) {
    script.must('mkdirat', atCwd, target, 0o755)
  } else {
    script.maybe('mkdirat', atCwd, dirname(target), 0o755)
    script.must('mknodat', atCwd, target, regularFile | 0o644, 0)
  }
  script.must('mount', source, target, 0, mountBind | mountRecursive, 0)
}

const capabilityLast = 40
/** Instances that share a uid also share its limit. Their cgroups still limit each of them. */
const uidSharersMax = 16

function addLimits(script: Script, child: ChildSpec, level: Sandbox['level']): void {
  const resource = { core: 4, processes: 6, openFiles: 7, lockedMemory: 8 }
  const limit = (which: number, max: number) =>
    script.must('prlimit64', 0, which, BigUint64Array.from([BigInt(max), BigInt(max)]), 0)
  limit(resource.core, 0)
  limit(resource.openFiles, child.limits.openFilesMax)
  limit(resource.lockedMemory, 65_536)
  // The kernel counts the processes of a uid, which at level `process` is fnd's own.
  if (level === 'namespaces') {
    const { pidsMax } = child.limits
    const sharedMax = child.sharedUid && Math.min(pidsMax * uidSharersMax, processesHardMax())
    limit(resource.processes, sharedMax || pidsMax)
    for (let cap = 0; cap <= capabilityLast; cap++) script.maybe('prctl', 24, cap, 0, 0, 0)
  } else {
    // A child of root keeps its capabilities, but not those that fnd has for the virtual IP.
    const [netAdmin, netRaw] = [12, 13]
    for (const cap of [netAdmin, netRaw]) script.maybe('prctl', 24, cap, 0, 0, 0)
  }
  // A capability that lets fnd bind port 443 without root would otherwise survive the execve.
  const [ambient, clearAll] = [47, 4]
  script.maybe('prctl', ambient, clearAll, 0, 0, 0)
  const noNewPrivileges = 38
  script.must('prctl', noNewPrivileges, 1, 0, 0, 0)
}

const ignoredByParent = [1, 2, 3, 13, 15, 25]

function addExec(script: Script, child: ChildSpec): Script {
  const parentDeathSignal = 1
  const kill = 9
  const readWrite = 2
  // A change of credentials clears it, so this comes after them.
  script.must('prctl', parentDeathSignal, kill, 0, 0, 0).must('umask', 0o22)
  script.must('chdir', child.cwd)
  const stdio = [child.stdinFd, child.stdoutFd, child.stderrFd]
  if (child.extraFd >= 0) stdio.push(child.extraFd)
  stdio.forEach((fd, i) => {
    if (fd >= 0) script.must('dup3', fd, i, 0)
  })
  if (child.bindsFd < 0) script.must('close_range', stdio.length, 0xffff_ffff, 0)
  stdio.forEach((fd, i) => {
    if (fd < 0) script.must('close', i).must('openat', atCwd, '/dev/null', readWrite, 0)
  })
  const setControllingTerminal = 0x540e
  if (child.hasTerminal) script.must('ioctl', 0, setControllingTerminal, 0)
  const byDefault = new BigUint64Array(4)
  if (child.bindsFd >= 0) addBindWatch(script, child.bindsFd, stdio.length)
  for (const signal of ignoredByParent) script.must('rt_sigaction', signal, byDefault, 0, 8)
  addSeccomp(script)
  const setMask = 2
  return script
    .must('rt_sigprocmask', setMask, new BigUint64Array(1), 0, 8)
    .execve(child.path, child.argv, child.env)
}
