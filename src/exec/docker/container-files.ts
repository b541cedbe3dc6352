/**
 * The directories behind a container's mounted files and secret files. Each container has its own,
 * so that it may change the files, and keeps them for as long as it outlives fnd.
 */

import {
  chmod,
  lchown,
  lstat,
  mkdir,
  readdir,
  rm,
  rmdir,
  statfs,
  writeFile,
} from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { Serial } from '../../base/serial.ts'
import { TMPFS_MAGIC } from '../../linux/constants.ts'
import { isSystemError } from '../../linux/errors.ts'
import { bundlePathOf } from '../../model/images/mounted-files.ts'
import type { StartSpec } from '../driver.ts'

interface Ids {
  readonly uid: number
  readonly gid: number
}

/** Both have a directory for each container. */
export interface FileRoots {
  readonly files: string
  readonly secrets: string
}

export interface FileBind {
  readonly source: string
  readonly target: string
  readonly isReadOnly: boolean
}

const filesDirName = 'container-files'
/** A tmpfs of fnd's own would not do, because the daemon does not see the mounts of fnd's unit. */
const memoryDir = '/dev/shm'

/** They follow from the path, so that a node also finds those from before a recovery or restore. */
export function fileRootsOf(dataDir: string): FileRoots {
  const node = Bun.SHA256.hash(resolve(dataDir), 'hex').slice(0, 16)
  return { files: resolve(dataDir, filesDirName), secrets: join(memoryDir, `fnd-secrets-${node}`) }
}

export function isCopyOfFiles(source: string): boolean {
  return source.split('/').at(-4) === filesDirName
}

export function fileBindsOf(roots: FileRoots, containerId: string, spec: StartSpec): FileBind[] {
  const files = (spec.files?.mounts ?? []).map((mount, index) => ({
    ...mount,
    source: join(roots.files, containerId, bundlePathOf(mount, index)),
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
  readonly #removals = new Serial()
  readonly #onNotice: (detail: string) => void

  constructor(dataDir: string, onNotice: (detail: string) => void) {
    this.roots = fileRootsOf(dataDir)
    this.#onNotice = onNotice
  }

  /**
   * `root` has the ids of the container's root on this machine, and `user` those of its user in the
   * container. Rejects with `FndError` or a system error.
   */
  async create(containerId: string, spec: StartSpec, root: Ids, user?: Ids): Promise<void> {
    if (spec.files !== undefined) {
      await makeRoot(this.roots.files, root)
      const dir = join(this.roots.files, containerId)
      await spec.files.copyTo(dir)
      await handOver(dir, { uid: root.uid + (user?.uid ?? 0), gid: root.gid + (user?.gid ?? 0) })
    }
    if (spec.secretFiles !== undefined) {
      if ((await statfs(memoryDir)).type !== TMPFS_MAGIC)
        throw refusal(`secret files need a tmpfs at ${memoryDir}, and this node has none`)
      await makeRoot(this.roots.secrets, root)
      const dir = join(this.roots.secrets, containerId)
      await mkdir(dir)
      await chmod(dir, 0o711)
      for (const [index, { value }] of spec.secretFiles.entries()) {
        const path = join(dir, String(index))
        await writeFile(path, value, { flag: 'wx' })
        // Entry points read them before and after they change their user.
        await chmod(path, 0o444)
      }
    }
  }

  /** The ids of the containers that have directories. */
  async list(): Promise<string[]> {
    const lists = await Promise.all((await this.#ownRoots()).map(root => readdir(root)))
    return [...new Set(lists.flat())]
  }

  /** The sweep of stray containers retries a failure. */
  remove(containerId: string): Promise<void> {
    return this.#removals.run(() => this.#remove(containerId))
  }

  async close(): Promise<void> {
    await this.#removals.settled()
    // This fails if there is none, or if containers that go on running have files in it.
    await rmdir(this.roots.secrets).catch(() => undefined)
  }

  async #remove(containerId: string): Promise<void> {
    for (const root of await this.#ownRoots()) {
      await rm(join(root, containerId), { recursive: true, force: true }).catch(cause => {
        if (!isSystemError(cause)) throw cause
        this.#onNotice(`cannot remove the mounted files of a container: ${cause.message}`)
      })
    }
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

/** It keeps the machine's users out. With `userns-remap`, the runtime enters it as `root`. */
async function makeRoot(path: string, root: Ids): Promise<void> {
  await mkdir(path, { recursive: true, mode: 0o700 })
  if (!(await isOwnDirectory(path)))
    throw refusal(`${path} is in the way: it is not a directory that fnd owns; remove it`)
  if (root.gid === 0 || process.geteuid?.() !== 0) return
  await lchown(path, 0, root.gid)
  await chmod(path, 0o710)
}

/** Stored files are read-only, and have no owner. */
async function handOver(path: string, owner: Ids): Promise<void> {
  const found = await lstat(path)
  if (found.isFile()) await chmod(path, found.mode & 0o100 ? 0o755 : 0o644)
  if (process.geteuid?.() === 0) await lchown(path, owner.uid, owner.gid)
  if (!found.isDirectory()) return
  await Promise.all((await readdir(path)).map(name => handOver(join(path, name), owner)))
}

function refusal(detail: string): FndError {
  return new FndError('init-failed', { detail })
}
