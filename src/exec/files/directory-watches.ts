/** Reports the first change in a set of directories or of single files, with inotify(7). */
import { closeSync, readSync } from 'node:fs'
import { setImmediate } from 'node:timers/promises'
import { ignoreCodes } from '../../base/errors.ts'
import {
  IN_ATTRIB,
  IN_CLOEXEC,
  IN_CREATE,
  IN_DELETE,
  IN_DELETE_SELF,
  IN_DONT_FOLLOW,
  IN_MODIFY,
  IN_MOVE,
  IN_MOVE_SELF,
  IN_NONBLOCK,
  IN_ONESHOT,
  IN_ONLYDIR,
} from '../../linux/constants.ts'
import { readOrEmpty } from '../../linux/own-cgroups.ts'
import { whenReadable } from '../../linux/readable.ts'
import { syscall } from '../../linux/syscall.ts'

const changes =
  IN_MODIFY | IN_ATTRIB | IN_MOVE | IN_CREATE | IN_DELETE | IN_DELETE_SELF | IN_MOVE_SELF
/** The flags are added, because `|` would treat the highest bit as a sign. */
const fileMask = changes + IN_DONT_FOLLOW + IN_ONESHOT
const eventBytes = 16
const overflowId = -1
const watchesPerTurn = 200

export interface Watcher {
  /** Called at the first change, after the watcher's watches have been removed. */
  onChange(): void
}

export class DirectoryWatches implements Disposable {
  readonly #watchers = new Map<number, Watcher>()
  readonly #ids = new Map<Watcher, number[]>()
  /** A quarter of the kernel's limit. The rest is left to the other programs of the same user. */
  readonly #watchesMax = Number(readOrEmpty('/proc/sys/fs/inotify/max_user_watches')) / 4
  readonly #mask: number
  #fd = -1
  #cancelWait: (() => void) | undefined
  #isClosed = false

  constructor(watched: 'directories' | 'files' = 'directories') {
    this.#mask = watched === 'files' ? fileMask : fileMask + IN_ONLYDIR
  }

  /** Watches `paths`. Check `has` afterwards: the kernel may refuse, or a directory may be gone. */
  async add(watcher: Watcher, paths: readonly Uint8Array[]): Promise<void> {
    this.remove(watcher)
    if (this.#watchers.size + paths.length > this.#watchesMax || !this.#open()) return
    const ids: number[] = []
    this.#ids.set(watcher, ids)
    for (const path of paths) {
      const text = Buffer.concat([path], path.length + 1)
      const id = syscall('inotify_add_watch', this.#fd, text, this.#mask)
      if (id < 0 || this.#watchers.has(id)) return this.remove(watcher)
      this.#watchers.set(id, watcher)
      ids.push(id)
      if (ids.length % watchesPerTurn === 0) await setImmediate()
      if (this.#ids.get(watcher) !== ids) return
    }
  }

  has(watcher: Watcher): boolean {
    return this.#ids.has(watcher)
  }

  remove(watcher: Watcher): void {
    for (const id of this.#ids.get(watcher) ?? []) {
      this.#watchers.delete(id)
      syscall('inotify_rm_watch', this.#fd, id)
    }
    this.#ids.delete(watcher)
  }

  /** Reports the changes that the kernel has queued, without waiting for the event loop. */
  readEvents(): void {
    for (const watcher of this.#fd < 0 ? [] : this.#readChanged()) {
      this.remove(watcher)
      watcher.onChange()
    }
  }

  [Symbol.dispose](): void {
    this.#isClosed = true
    this.#ids.clear()
    this.#cancelWait?.()
    if (this.#fd >= 0) closeSync(this.#fd)
    this.#fd = -1
  }

  #open(): boolean {
    if (this.#fd < 0 && !this.#isClosed) {
      this.#fd = syscall('inotify_init1', IN_NONBLOCK | IN_CLOEXEC)
      if (this.#fd >= 0) this.#wait()
    }
    return this.#fd >= 0
  }

  #wait(): void {
    this.#cancelWait = whenReadable(this.#fd, () => {
      this.#wait()
      this.readEvents()
    })
  }

  #readChanged(): Set<Watcher> {
    const events = Buffer.allocUnsafe(16_384)
    const changed = new Set<Watcher>()
    // Removing thousands of watches queues as many events, behind which a change may wait.
    for (;;) {
      const length = ignoreCodes(['EAGAIN'], () => readSync(this.#fd, events)) ?? 0
      if (length === 0) break
      for (let at = 0; at < length; at += eventBytes + events.readUInt32LE(at + 12)) {
        const id = events.readInt32LE(at)
        if (id === overflowId) return new Set(this.#ids.keys())
        const watcher = this.#watchers.get(id)
        if (watcher !== undefined) changed.add(watcher)
      }
    }
    return changed
  }
}
