/**
 * The directories behind a container's mounted files and secret files. Each container has its own,
 * so that it may change the files, and keeps them for as long as it outlives fnd.
 */

import { existsSync } from 'node:fs'
import {
  chmod,
  lchown,
  lstat,
  mkdir,
  readdir,
  rename,
  rm,
  rmdir,
  statfs,
  writeFile,
} from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { FndError } from '../../../base/errors.ts'
import { fsyncDir, makeDir } from '../../../base/files/fsync.ts'
import { Serial } from '../../../base/serial.ts'
import { TMPFS_MAGIC } from '../../../linux/constants.ts'
import { isSystemError } from '../../../linux/errors.ts'
import {
  type FilePermissions,
  hostIdsOf,
  type Ids,
  permissionAt,
  permissionsWithin,
} from '../../../model/images/file-modes.ts'
import type { FnSpec, StartSpec } from '../../driver.ts'
import { addClaim, claimFileOf, writtenUploadsDirOf } from './upload-claims.ts'

/** Each of the two roots has a subdirectory for each container. */
export interface FileRoots {
  readonly files: string
  readonly secrets: string
}

export interface FileBind {
  readonly source: string
  readonly target: string
  readonly isReadOnly: boolean
}

const ofRoot: FilePermissions = { user: { uid: 0, gid: 0 }, permissions: [] }
const filesDirName = 'container-files'
/** A tmpfs of fnd's own would not do, because the daemon does not see the mounts of fnd's unit. */
const memoryDir = '/dev/shm'

/**
 * The roots depend only on the path of the data directory, so that a node also finds the files from
 * before a recovery or restore.
 */
export function fileRootsOf(dataDir: string): FileRoots {
  const node = Bun.SHA256.hash(resolve(dataDir), 'hex').slice(0, 16)
  return { files: resolve(dataDir, filesDirName), secrets: join(memoryDir, `fnd-secrets-${node}`) }
}

export function isCopyOfFiles(source: string): boolean {
  return source.split('/').at(-4) === filesDirName
}

export function fileBindsOf(roots: FileRoots, containerId: string, spec: StartSpec): FileBind[] {
  const files = (spec.files?.mounts ?? []).map(mount => ({
    ...mount,
    source: join(roots.files, containerId, mount.path),
  }))
  const secrets = (spec.secretFiles ?? []).map(({ target }, index) => ({
    source: join(roots.secrets, containerId, String(index)),
    target,
    isReadOnly: true,
  }))
  return [...files, ...secrets]
}

export class ContainerFiles {
  readonly roots: FileRoots
  readonly #writtenUploads: string
  readonly #removals = new Serial()
  readonly #onNotice: (detail: string) => void

  constructor(dataDir: string, onNotice: (detail: string) => void) {
    this.roots = fileRootsOf(dataDir)
    this.#writtenUploads = writtenUploadsDirOf(dataDir)
    this.#onNotice = onNotice
  }

  /**
   * `root` has the ids of the container's root on this machine. Rejects with `FndError` or a system
   * error.
   */
  async create(containerId: string, spec: StartSpec, root: Ids, given = ofRoot): Promise<void> {
    if (spec.files !== undefined) {
      await makeRoot(this.roots.files, root)
      const dir = join(this.roots.files, containerId)
      await spec.files.copyTo(dir)
      const canWrite = spec.files.mounts.some(one => !one.isReadOnly)
      const access = { ...given, root, user: canWrite ? given.user : ofRoot.user }
      for (const { path, target } of spec.files.mounts)
        await handOver(join(dir, path), target, {
          ...access,
          permissions: permissionsWithin(given.permissions, target),
        })
    }
    await this.writeSecrets(containerId, spec, root, given)
  }

  /** A container that is started again needs them anew, because a reboot empties their tmpfs. */
  async writeSecrets(containerId: string, spec: StartSpec, root: Ids, given = ofRoot) {
    if (spec.secretFiles !== undefined) {
      if ((await statfs(memoryDir)).type !== TMPFS_MAGIC)
        throw refusal(`secret files need a tmpfs at ${memoryDir}, and this node has none`)
      await makeRoot(this.roots.secrets, root)
      const dir = join(this.roots.secrets, containerId)
      await rm(dir, { recursive: true, force: true })
      await mkdir(dir)
      await chmod(dir, 0o711)
      for (const [index, { value, target }] of spec.secretFiles.entries()) {
        const path = join(dir, String(index))
        await writeFile(path, value, { flag: 'wx' })
        // By default, entry points can read a secret before and after they change their user.
        const { mode = 0o444, owner } = permissionsWithin(given.permissions, target)[0] ?? {}
        await chmod(path, mode)
        if (owner !== undefined) await setOwner(path, hostIdsOf(owner, root))
      }
    }
  }

  /** Keeps the container's copies at these targets for a volume. Returns whether it has any. */
  claim(
    containerId: string,
    { fnId, service, volume }: FnSpec,
    targets: readonly string[],
  ): boolean {
    const hash = service?.files
    if (hash === undefined) return false
    const others = [
      ...(volume?.mounts ?? []).map(one => one.target),
      ...Object.keys(service?.secretFiles ?? {}),
      ...(service?.tmpfs ?? []),
    ]
    return addClaim(join(this.roots.files, containerId), { fnId, hash, targets: others }, targets)
  }

  isClaimed(containerId: string): boolean {
    return existsSync(claimFileOf(join(this.roots.files, containerId)))
  }

  /** Resolves when the removals that have been requested are over. */
  async settled(): Promise<void> {
    await this.#removals.settled()
  }

  /** The ids of the containers that have directories. */
  async list(): Promise<string[]> {
    const lists = await Promise.all((await this.#ownRoots()).map(root => readdir(root)))
    return [...new Set(lists.flat())]
  }

  /** Removes a container's directories. If that fails, the sweep of stray containers retries it. */
  remove(containerId: string): Promise<void> {
    return this.#removals.run(() => this.#remove(containerId))
  }

  async close(): Promise<void> {
    await this.#removals.settled()
    // The removal fails if the directory is missing, or has files of containers that keep running.
    await rmdir(this.roots.secrets).catch(() => undefined)
  }

  async #remove(containerId: string): Promise<void> {
    for (const root of await this.#ownRoots()) {
      const removal =
        root === this.roots.files && this.isClaimed(containerId)
          ? this.#keepForVolume(containerId)
          : rm(join(root, containerId), { recursive: true, force: true })
      await removal.catch(cause => {
        if (!isSystemError(cause)) throw cause
        this.#onNotice(`cannot remove the mounted files of a container: ${cause.message}`)
      })
    }
  }

  async #keepForVolume(containerId: string): Promise<void> {
    await makeDir(this.#writtenUploads, 0o700)
    await rename(join(this.roots.files, containerId), join(this.#writtenUploads, containerId))
    await fsyncDir(this.#writtenUploads)
  }

  async #ownRoots(): Promise<string[]> {
    const roots = [this.roots.secrets, this.roots.files]
    const areOwn = await Promise.all(roots.map(isOwnDirectory))
    return roots.filter((_, at) => areOwn[at])
  }
}

/** Every user can create names in /dev/shm, also links. */
async function isOwnDirectory(path: string): Promise<boolean> {
  const found = await lstat(path).catch(() => undefined)
  return found?.isDirectory() === true && found.uid === process.geteuid?.()
}

/**
 * Creates a root directory that the machine's other users cannot enter. With `userns-remap`, the
 * container runtime must be able to enter it with the ids in `root`.
 */
async function makeRoot(path: string, root: Ids): Promise<void> {
  await mkdir(path, { recursive: true, mode: 0o700 })
  if (!(await isOwnDirectory(path)))
    throw refusal(`${path} is in the way: it is not a directory that fnd owns; remove it`)
  if (root.gid === 0 || process.geteuid?.() !== 0) return
  await lchown(path, 0, root.gid)
  await chmod(path, 0o710)
}

/** Sets modes and owners recursively, because stored files are read-only and have no owner. */
async function handOver(
  path: string,
  seenAt: string,
  access: FilePermissions & { readonly root: Ids },
): Promise<void> {
  const found = await lstat(path)
  const defaultMode = found.mode & 0o100 ? 0o755 : 0o644
  const stated = permissionAt(access.permissions, seenAt, defaultMode)
  const names = found.isDirectory() ? await readdir(path) : []
  await Promise.all(names.map(name => handOver(join(path, name), join(seenAt, name), access)))
  if (!found.isSymbolicLink()) await chmod(path, stated.mode ?? defaultMode)
  await setOwner(path, hostIdsOf(stated.owner ?? access.user, access.root))
}

async function setOwner(path: string, { uid, gid }: Ids): Promise<void> {
  if (process.geteuid?.() === 0) await lchown(path, uid, gid)
}

function refusal(detail: string): FndError {
  return new FndError('init-failed', { detail })
}
