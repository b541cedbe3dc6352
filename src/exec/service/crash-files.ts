/**
 * Keeps the files of a process with a database reachable after a crash of fnd, so that the next
 * start can save them. Each such process has a record in the run directory.
 *
 * In a sandbox, the files are on a tmpfs that would end with the process. systemd keeps a
 * descriptor of it, because the unit's mounts end with fnd. Without systemd, it is mounted in /run.
 */

import {
  closeSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  rmdirSync,
  rmSync,
} from 'node:fs'
import { basename, join } from 'node:path'
import { ignoreCodes } from '../../base/errors.ts'
import { readTextIfExists, replaceFile } from '../../base/files/fsync.ts'
import { tryParseJson } from '../../base/parse/json-text.ts'
import * as is from '../../base/shape.ts'
import {
  AT_EMPTY_PATH,
  AT_FDCWD,
  CLONE_FILES,
  CLONE_NEWNS,
  MNT_DETACH,
  MOVE_MOUNT_F_EMPTY_PATH,
  OPEN_TREE_CLOEXEC,
  OPEN_TREE_CLONE,
  UMOUNT_NOFOLLOW,
} from '../../linux/constants.ts'
import { isSystemError } from '../../linux/errors.ts'
import { mustSyscall, reap, Script, syscall } from '../../linux/syscall.ts'
import type { LeftFiles } from './left-files.ts'

/** Holds descriptors from one process of fnd to the next. */
export interface DescriptorStore {
  /** What the previous process has left, by name. */
  readonly inherited: ReadonlyMap<string, number>
  add(name: string, fd: number): void
  remove(name: string): void
}

/** The tmpfs of a running sandbox, which has the directories that are `isLimited`. */
export interface Scratch {
  readonly pid: number
  readonly fd: number
}

export interface CrashFilesDeps {
  readonly dataDir: string
  readonly store?: DescriptorStore | undefined
  readonly onError: (files: LeftFiles, error: Error) => void
}

const mountPrefix = '/run/fnd-files-'

/** The next release reads these records too. */
type FilesRecord = is.Infer<typeof isRecord>
const isRecord = is.object({
  fnId: is.text,
  appName: is.text,
  fnName: is.text,
  cwd: is.optional(is.text),
  /** A relative path is on the tmpfs. */
  dirs: is.array(is.object({ path: is.text, label: is.text, sinceMs: is.number })),
  mountPoint: is.optional(is.where(is.text, path => /^\/run\/fnd-files-\w+$/.test(path))),
})

export class CrashFiles {
  readonly #deps: CrashFilesDeps
  readonly #dir: string

  constructor(deps: CrashFilesDeps) {
    this.#deps = deps
    this.#dir = join(deps.dataDir, 'run/left')
  }

  /** Dispose of the result once the process has exited and its files are saved. */
  keep(files: LeftFiles, scratch: Scratch | undefined): Disposable {
    const { store, onError } = this.#deps
    const { fnId, appName, fnName, cwd } = files
    const id = crypto.randomUUID()
    const dirs = files.dirs.map(({ path, label, sinceMs = 0, isLimited }) => ({
      path: isLimited ? basename(path) : path,
      label,
      sinceMs,
    }))
    let mountPoint: string | undefined
    try {
      if (scratch && !store) mountPoint = mkdtempSync(mountPrefix)
      const record: FilesRecord = { fnId, appName, fnName, cwd, dirs, mountPoint }
      mkdirSync(this.#dir, { recursive: true, mode: 0o700 })
      replaceFile(join(this.#dir, id), JSON.stringify(record), { sync: 'none' })
      if (scratch && mountPoint) mountScratch(scratch, mountPoint)
      if (scratch) store?.add(id, scratch.fd)
    } catch (cause) {
      if (!isSystemError(cause)) throw cause
      onError(files, cause)
    }
    return { [Symbol.dispose]: () => this.#release(id, mountPoint) }
  }

  /** Hands over what a crash has left. Call it before the process driver clears its directory. */
  async recover(save: (files: LeftFiles) => Promise<unknown>): Promise<void> {
    const { store } = this.#deps
    for (const id of ignoreCodes(['ENOENT'], () => readdirSync(this.#dir)) ?? []) {
      const record = tryParseJson(readTextIfExists(join(this.#dir, id)) ?? '')
      if (!isRecord(record)) continue
      const fd = store?.inherited.get(id)
      const scratchDir = fd === undefined ? record.mountPoint : `/proc/self/fd/${fd}`
      const dirs = record.dirs.flatMap(dir => {
        if (dir.path.startsWith('/')) return dir
        return scratchDir === undefined ? [] : { ...dir, path: join(scratchDir, dir.path) }
      })
      await save({ ...record, dirs })
      this.#release(id, record.mountPoint)
    }
    for (const id of [...(store?.inherited.keys() ?? [])]) store?.remove(id)
  }

  #release(id: string, mountPoint: string | undefined): void {
    this.#deps.store?.remove(id)
    try {
      if (mountPoint !== undefined) {
        syscall('umount2', mountPoint, MNT_DETACH | UMOUNT_NOFOLLOW)
        // A reboot has emptied /run.
        ignoreCodes(['ENOENT'], () => rmdirSync(mountPoint))
      }
      rmSync(join(this.#dir, id), { force: true })
    } catch (cause) {
      // The next start of fnd removes the record.
      if (!isSystemError(cause)) throw cause
    }
  }
}

/** Only a process in the sandbox's mount namespace may clone its mounts. */
function mountScratch({ pid, fd }: Scratch, target: string): void {
  using fds = new DisposableStack()
  const namespaceFd = fds.adopt(openSync(`/proc/${pid}/ns/mnt`, 'r'), closeSync)
  const child = new Script()
    .must('setns', namespaceFd, CLONE_NEWNS)
    .must('open_tree', fd, '', AT_EMPTY_PATH | OPEN_TREE_CLOEXEC | OPEN_TREE_CLONE)
    .launch(CLONE_FILES)
  reap(child.pid, true)
  const treeFd = fds.adopt(child.results[1] ?? -1, closeSync)
  mustSyscall('move_mount', treeFd, '', AT_FDCWD, target, MOVE_MOUNT_F_EMPTY_PATH)
}
