/** Builds the read-only file system that instances see at level `namespaces`. */

import { closeSync, existsSync, lstatSync, mkdirSync, readlinkSync, realpathSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import {
  AT_EMPTY_PATH,
  AT_FDCWD,
  AT_RECURSIVE,
  CLONE_FILES,
  CLONE_NEWNS,
  MNT_DETACH,
  MOUNT_ATTR_NODEV,
  MOUNT_ATTR_NOSUID,
  MOUNT_ATTR_RDONLY,
  MOUNT_ATTR_SIZE_VER0,
  MS_BIND,
  MS_MOVE,
  MS_NOSUID,
  MS_PRIVATE,
  MS_REC,
  O_CLOEXEC,
  OPEN_TREE_CLOEXEC,
  OPEN_TREE_CLONE,
  S_IFREG,
} from '../../../linux/constants.ts'
import { SyscallError } from '../../../linux/errors.ts'
import { reap, Script, syscall } from '../../../linux/syscall.ts'
import { accountFiles, accountsDir } from './accounts.ts'
import { type SharedPath, systemDirs } from './shared-paths.ts'

/** `struct mount_attr`: set, clear, propagation, userns. */
const attrOf = (set: number, propagation = 0, usersFd = 0): BigUint64Array =>
  BigUint64Array.of(BigInt(set), 0n, BigInt(propagation), BigInt(usersFd))
const readOnlyAttr = attrOf(MOUNT_ATTR_RDONLY | MOUNT_ATTR_NOSUID)
const noDevAttr = attrOf(MOUNT_ATTR_NODEV)

const localTimePath = '/etc/localtime'
const devices = ['null', 'zero', 'full', 'random', 'urandom', 'tty']
const deviceLinks = [
  ['/proc/self/fd', 'fd'],
  ['/proc/self/fd/0', 'stdin'],
  ['/proc/self/fd/1', 'stdout'],
  ['/proc/self/fd/2', 'stderr'],
  ['/tmp', 'shm'],
] as const

export interface SandboxOptions {
  /** An empty directory on which the new root is mounted, in a namespace of its own. */
  readonly mountPoint: string
  readonly fndPath: string
  readonly runtimePath: string
  readonly rubyPath: string
  readonly binDir: string
}

/**
 * What becomes of the host's mounts. Containers need `covered`: Docker's seccomp profile refuses
 * `pivot_root`, and in a user namespace the kernel mounts a new /proc only beside an existing one.
 * No path leads below a mount on `/`, but the covered file systems stay in use.
 */
export type OldRoot = 'unmounted' | 'covered'

/**
 * Returns a descriptor for a detached mount of a path, without devices and setuid. `usersFd` is the
 * user namespace for `MOUNT_ATTR_IDMAP`.
 *
 * The mount is private, because under systemd its source is shared. A volume that is mounted inside
 * it would then also appear in fnd's own namespace, and be deleted with the instance's files.
 */
export function openTree(path: string, attributes: number, usersFd = 0): number {
  const fd = syscall('open_tree', AT_FDCWD, path, OPEN_TREE_CLOEXEC | OPEN_TREE_CLONE)
  if (fd < 0) throw new SyscallError(`open_tree ${path}`, fd)
  const attr = attrOf(attributes | MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV, MS_PRIVATE, usersFd)
  const result = syscall('mount_setattr', fd, '', AT_EMPTY_PATH, attr, MOUNT_ATTR_SIZE_VER0)
  if (result >= 0) return fd
  closeSync(fd)
  throw new SyscallError('mount_setattr', result)
}

/**
 * Builds the root that every instance starts from, in a mount namespace of its own, and returns
 * the descriptor that keeps it. The builder shares descriptors with fnd, and nothing else.
 */
export function openTemplate(
  options: SandboxOptions,
  oldRoot: OldRoot,
  mountPoints: readonly string[],
  shared: readonly SharedPath[],
): number {
  mkdirSync(options.mountPoint, { recursive: true })
  const root = options.mountPoint
  const script = new Script()
    .must('openat', AT_FDCWD, '/proc/thread-self/ns/mnt', O_CLOEXEC, 0)
    .must('umask', 0o22)
    .must('mount', 'none', '/', 0, MS_REC | MS_PRIVATE, 0)
    .must('mount', 'tmpfs', root, 'tmpfs', MS_NOSUID, 'mode=0755,size=1m,nr_inodes=4096')
  for (const dir of ['etc', 'dev', 'proc', 'tmp', 'fn', '.fnd', accountsDir]) {
    script.must('mkdirat', AT_FDCWD, join(root, dir), 0o755)
  }
  for (const path of mountPoints) {
    if (path.endsWith('/')) script.must('mkdirat', AT_FDCWD, join(root, path), 0o755)
    else script.must('mknodat', AT_FDCWD, join(root, path), S_IFREG | 0o644, 0)
  }
  for (const name of accountFiles) {
    script.must('symlinkat', join(accountsDir, name), AT_FDCWD, join(root, 'etc', name))
  }
  const ownPaths = [...mountPoints, ...accountFiles.map(name => `etc/${name}`)]
  for (const dir of systemDirs) addSystemDir(script, root, dir)
  for (const { path, source } of shared) {
    // An instance's own file or volume takes the place of the host's.
    if (ownPaths.some(one => resolve('/', one) === path)) continue
    const names = path.split('/')
    for (let end = 2; end < names.length; end++) {
      script.maybe('mkdirat', AT_FDCWD, join(root, ...names.slice(0, end)), 0o755)
    }
    const zoneFile = path === localTimePath ? linkedZoneFile() : undefined
    if (zoneFile === undefined) addBind(script, source, join(root, path))
    else script.must('symlinkat', zoneFile, AT_FDCWD, join(root, path))
  }
  addBind(script, options.fndPath, join(root, '.fnd/fnd'))
  addBind(script, options.runtimePath, join(root, '.fnd/worker.js'))
  addBind(script, options.rubyPath, join(root, '.fnd/sync.rb'))
  addBind(script, options.binDir, join(root, '.fnd/bin'))
  script.must('mount_setattr', AT_FDCWD, root, AT_RECURSIVE, noDevAttr, MOUNT_ATTR_SIZE_VER0)
  for (const path of devices.map(name => `/dev/${name}`).filter(existsSync)) {
    addBind(script, path, join(root, path))
  }
  for (const [target, name] of deviceLinks) {
    if (mountPoints.includes(`dev/${name}/`)) continue
    script.must('symlinkat', target, AT_FDCWD, join(root, 'dev', name))
  }
  script.must('mount_setattr', AT_FDCWD, root, AT_RECURSIVE, readOnlyAttr, MOUNT_ATTR_SIZE_VER0)
  script.must('chdir', root)
  if (oldRoot === 'unmounted') {
    // The old root is stacked on the new one, and then unmounted (pivot_root(2)).
    script.must('pivot_root', '.', '.').must('umount2', '.', MNT_DETACH)
  } else {
    // A process that enters the namespace gets the topmost mount on `/` as its root.
    script.must('mount', '.', '/', 0, MS_MOVE, 0)
  }
  try {
    const { pid, results } = script.launch(CLONE_NEWNS | CLONE_FILES)
    reap(pid, true)
    return results[0] ?? -1
  } catch (cause) {
    const fd = cause instanceof SyscallError ? (cause.results[0] ?? -1) : -1
    if (fd >= 0) closeSync(fd)
    throw cause
  }
}

/**
 * Runtimes take the name of the time zone from the target of this link. Undefined if the host has a
 * plain file, or if instances could not follow the link.
 */
function linkedZoneFile(): string | undefined {
  if (!lstatSync(localTimePath).isSymbolicLink()) return undefined
  const isVisible = (path: string) => systemDirs.some(dir => path.startsWith(`${dir}/`))
  const real = realpathSync(localTimePath)
  if (!isVisible(real)) return undefined
  // The zone may itself be a link to another one with the same rules.
  const named = resolve('/etc', readlinkSync(localTimePath))
  return isVisible(named) ? named : real
}

function addSystemDir(script: Script, root: string, dir: string): void {
  if (!existsSync(dir)) return
  if (lstatSync(dir).isSymbolicLink()) {
    script.must('symlinkat', readlinkSync(dir), AT_FDCWD, join(root, dir))
  } else {
    addBind(script, dir, join(root, dir))
  }
}

function addBind(script: Script, source: string, target: string): void {
  if (lstatSync(source).isDirectory()) {
    script.must('mkdirat', AT_FDCWD, target, 0o755)
  } else {
    script.maybe('mkdirat', AT_FDCWD, dirname(target), 0o755)
    script.must('mknodat', AT_FDCWD, target, S_IFREG | 0o644, 0)
  }
  script.must('mount', source, target, 0, MS_BIND | MS_REC, 0)
}
