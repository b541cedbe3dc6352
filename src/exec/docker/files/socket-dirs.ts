/**
 * Manages the directories in which containers create their sockets. A function may write anything
 * there, so each is a small tmpfs if the daemon sees fnd's mounts, and fnd opens files in it only
 * through `listener.ts`.
 */
import { createHash } from 'node:crypto'
import {
  chmodSync,
  chownSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmdirSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { FndError } from '../../../base/errors.ts'
import {
  CAP_SYS_ADMIN,
  MNT_DETACH,
  MS_NODEV,
  MS_NOEXEC,
  MS_NOSUID,
  UMOUNT_NOFOLLOW,
} from '../../../linux/constants.ts'
import { isSystemError } from '../../../linux/errors.ts'
import { mustSyscall, syscall } from '../../../linux/syscall.ts'
import { removeTree } from '../../files/remove-tree.ts'
import { readPrivileges } from '../../process/namespaces/requirements.ts'

/** The uid under which Fn runs functions in containers. */
const fnUid = 1000
const tmpfsBytes = 1024 * 1024
const tmpfsInodes = 64
/** Lets a failed start check whether the daemon saw this directory at all. */
export const markerName = '.fnd'

/** The user who binds the socket: uid 1000 of the host, or one that fnd does not know. */
type Writer = 'fn' | 'any'

export interface SocketDirs {
  /** Creates a directory. Throws a system error if the host refuses. */
  make(name: string, writer: Writer): SocketDir
  /** Removes all directories; their containers should be gone. Never rejects. */
  removeAll(): Promise<void>
}

export interface SocketDir {
  readonly path: string
  /** The path as the daemon sees it. */
  readonly source: string
  /** What cannot be removed at once is removed in the background, or at the next start of fnd. */
  remove(): void
}

export interface SocketDirsOptions {
  /** Holds the directories of this fnd and nothing else. */
  readonly base: string
  /** The path of `base` on the daemon's host. */
  readonly dockerBase: string
  /** Whether the daemon sees what fnd mounts. */
  readonly areMountsShared: boolean
  /** Called when a directory cannot be removed, as when its files belong to another user. */
  readonly onRemoveFailed: (reason: string) => void
}

/** Removes what an earlier fnd left under `base`. Rejects with a system error, or `FndError`. */
export async function openSocketDirs(options: SocketDirsOptions): Promise<SocketDirs> {
  const { base, dockerBase, onRemoveFailed } = options
  await makeBase(base, onRemoveFailed)
  const isRoot = process.getuid?.() === 0
  const useTmpfs = canUseTmpfs(options.areMountsShared)
  const removals = new Set<Promise<void>>()
  const removeLater = (path: string): void => {
    const removal = removeInBackground(path, onRemoveFailed).finally(() => removals.delete(removal))
    removals.add(removal)
  }
  return {
    make: (name, writer) => {
      const path = join(base, name)
      mkdirSync(path, { mode: 0o700 })
      try {
        if (useTmpfs) mountTmpfs(path)
        grantAccess(path, isRoot && writer === 'fn')
      } catch (cause) {
        remove(path, onRemoveFailed)
        throw cause
      }
      return {
        path,
        source: join(dockerBase, name),
        remove: () => (useTmpfs ? remove(path, onRemoveFailed) : removeLater(path)),
      }
    },
    removeAll: async () => {
      await Promise.all(removals)
      await sweep(base, onRemoveFailed)
    },
  }
}

function grantAccess(path: string, hasOwner: boolean): void {
  writeFileSync(join(path, markerName), '', { flag: 'wx' })
  chmodSync(join(path, markerName), 0o444)
  // Last, because the function controls the directory from then on.
  if (hasOwner) chownSync(path, fnUid, fnUid)
  chmodSync(path, hasOwner ? 0o700 : 0o777)
}

/** Whether each directory can be a size-limited tmpfs. Root may lack the capability to mount. */
export function canUseTmpfs(areMountsShared: boolean): boolean {
  if (!areMountsShared) return false
  const { isRoot, capabilities } = readPrivileges()
  return isRoot && (capabilities & (1n << BigInt(CAP_SYS_ADMIN))) !== 0n
}

/** Creates an empty, private directory; its parent may be world-writable. */
async function makeBase(base: string, onRemoveFailed: (reason: string) => void): Promise<void> {
  mkdirSync(dirname(base), { recursive: true, mode: 0o700 })
  const found = lstatSync(base, { throwIfNoEntry: false })
  if (found === undefined) return void mkdirSync(base, { mode: 0o700 })
  const isOwn = found.isDirectory() && found.uid === process.geteuid?.()
  if (!isOwn) {
    const detail = `${base} is in the way: it is not a directory that fnd owns; remove it`
    throw new FndError('init-failed', { detail })
  }
  await sweep(base, onRemoveFailed)
  mkdirSync(base, { recursive: true, mode: 0o700 })
  chmodSync(base, 0o700)
}

/** A short name that no other instance of this fnd has, and that fits into a socket's path. */
export function socketDirName(instanceId: string): string {
  return createHash('sha256').update(instanceId).digest('hex').slice(0, 16)
}

function mountTmpfs(path: string): void {
  const data = Buffer.from(`size=${tmpfsBytes},nr_inodes=${tmpfsInodes},mode=700\0`)
  mustSyscall('mount', 'tmpfs', path, 'tmpfs', MS_NOSUID | MS_NODEV | MS_NOEXEC, data)
}

/** Removal may fail if a function still runs, or left files of another user. */
function remove(path: string, onRemoveFailed: (reason: string) => void): void {
  // Fails harmlessly if nothing is mounted.
  syscall('umount2', path, MNT_DETACH | UMOUNT_NOFOLLOW)
  try {
    removeTree(path)
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
    onRemoveFailed(cause.message)
  }
}

/** Removes a directory off the event loop: without a tmpfs it may hold millions of files. */
async function removeInBackground(
  path: string,
  onRemoveFailed: (reason: string) => void,
): Promise<void> {
  syscall('umount2', path, MNT_DETACH | UMOUNT_NOFOLLOW)
  try {
    await rm(path, { recursive: true, force: true })
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
    remove(path, onRemoveFailed)
  }
}

async function sweep(base: string, onRemoveFailed: (reason: string) => void): Promise<void> {
  for (const name of readdirSync(base)) await removeInBackground(join(base, name), onRemoveFailed)
  if (readdirSync(base).length === 0) rmdirSync(base)
}

/**
 * Whether the process that listens on a Unix socket shares fnd's mount namespace. False if that
 * cannot be determined: it may run outside of the container that fnd runs in.
 */
export function sharesMountsWithListener(socketPath: string): boolean {
  try {
    const inode = listenerInode(statSync(socketPath).isSocket() ? socketPath : '')
    if (inode === undefined) return false
    const own = readlinkSync('/proc/self/ns/mnt')
    const pids = readdirSync('/proc').filter(name => /^\d+$/.test(name))
    return pids.some(pid => hasDescriptor(pid, `socket:[${inode}]`) && mountsOf(pid) === own)
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
    return false
  }
}

/** From /proc/net/unix: listening sockets have the flag 00010000. */
function listenerInode(path: string): string | undefined {
  const names = new Set([path, path.replace(/^\/var\/run\//, '/run/')])
  for (const line of readFileSync('/proc/net/unix', 'utf8').split('\n')) {
    const [, , , flags, , , inode, name] = line.trim().split(/\s+/)
    if (flags === '00010000' && name !== undefined && names.has(name)) return inode
  }
  return undefined
}

function hasDescriptor(pid: string, target: string): boolean {
  const dir = `/proc/${pid}/fd`
  return readOr(() => readdirSync(dir), []).some(
    fd => readOr(() => readlinkSync(join(dir, fd)), '') === target,
  )
}

function mountsOf(pid: string): string {
  return readOr(() => readlinkSync(`/proc/${pid}/ns/mnt`), '')
}

/** While /proc is read, processes exit, and some deny access. */
function readOr<T>(read: () => T, otherwise: T): T {
  try {
    return read()
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
    return otherwise
  }
}
