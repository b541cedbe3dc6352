/**
 * Brings what a container has changed in its copy of mounted files into a named volume. The copy
 * stays whole, so the work can be repeated after a crash. Runs in a thread.
 */

import {
  chmodSync,
  copyFileSync,
  existsSync,
  linkSync,
  readlinkSync,
  rmSync,
  type Stats,
  symlinkSync,
  utimesSync,
} from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { sqliteLogSuffixes } from '../../base/files/sqlite-file.ts'
import { syncFileSystem } from '../disk/system.ts'
import { directory, foreign, isSame, isVisible, joinPath, pathBelow } from '../sync/decide.ts'
import { listProjectFiles, type MountPlace, type ProjectFiles } from '../sync/project-files.ts'
import { openSyncState } from '../sync/recovery.ts'
import type { SyncState } from '../sync/state.ts'
import { FileTree, nameOfText, setOwner } from '../sync/tree.ts'

export interface MergeRequest extends MountPlace {
  /** The container's file or folder. */
  readonly copy: string
  /** The files that the container began with. If undefined, all its files count as written. */
  readonly files: ProjectFiles | undefined
}

const companionSuffixes = [...sqliteLogSuffixes, '-shm']

export function mergeUpload(request: MergeRequest): void {
  new Merge(request).run()
}

class Merge {
  readonly #request: MergeRequest
  readonly #copy: FileTree
  readonly #volume: FileTree
  readonly #state: SyncState
  readonly #uploaded: ReadonlyMap<string, string>
  /** The volume has not had the project's files yet, so it takes the unchanged ones too. */
  readonly #isFirst: boolean
  /** The paths at which the volume has another container's version. */
  readonly #collisions = new Set<string>()

  constructor(request: MergeRequest) {
    const { source, subpath, files } = request
    this.#request = request
    this.#copy = new FileTree(request.copy)
    this.#volume = new FileTree(source)
    this.#state = openSyncState(source, this.#volume, files?.treesDir)
    this.#uploaded = files === undefined ? new Map() : listProjectFiles(files, request)
    this.#isFirst = !this.#state.base.has(subpath)
  }

  run(): void {
    const { source, subpath, key, scratch } = this.#request
    this.#volume.makeDirectory('')
    this.#applyRemovals()
    for (const [below, stats] of this.#copy.walk('')) {
      const path = joinPath(subpath, below)
      if (!isVisible(path, this.#request)) continue
      if (stats.isDirectory()) this.#mergeDirectory(path, stats)
      else if (stats.isFile() || stats.isSymbolicLink()) this.#mergeFile(path, stats)
    }
    this.#setCollisionsAside()
    syncFileSystem(source)
    this.#state.invalidate(key)
    this.#state.save(scratch)
  }

  #applyRemovals(): void {
    const { subpath, mounted } = this.#request
    for (const [path, content] of [...this.#uploaded].toReversed()) {
      if (this.#isFirst && !this.#state.base.has(path))
        this.#state.setBase(path, content, [subpath])
      if (this.#copy.statsOf(pathBelow(path, subpath)) !== undefined) continue
      if (!mounted.includes(path) && isSame(this.#volume.contentOf(path), content))
        this.#volume.remove(path)
    }
  }

  #mergeDirectory(path: string, stats: Stats): void {
    const volume = this.#volume
    const isNew = this.#isFirst || this.#uploaded.get(path) !== directory
    const isFree = volume.statsOf(path) === undefined && !volume.isBlocked(path)
    if (!(isNew && isFree) && !(this.#isFirst && path === '')) return
    volume.makeDirectory(path)
    setOwner(volume.fileOf(path), stats)
    chmodSync(volume.fileOf(path), stats.mode)
  }

  #mergeFile(path: string, stats: Stats): void {
    const { subpath, mounted } = this.#request
    const uploaded = this.#uploaded.get(path)
    const read = () => this.#copy.contentOf(pathBelow(path, subpath))
    const isChanged = uploaded === undefined || !isSame(read(), uploaded)
    if (!isChanged && !this.#isFirst) return
    const present = this.#volume.contentOf(path)
    const isOfProject =
      present !== directory && isSame(present, this.#state.base.get(path)?.content)
    const isFree = present === undefined || (isChanged && isOfProject)
    if (isFree && !this.#isLogOfCollision(path)) {
      this.#volume.put(this.#draftOf(path, stats), path, mounted.includes(path))
      // The next sync then finds out whether the project has changed the same file.
      if (isChanged) this.#state.setBase(path, uploaded, [subpath])
    } else if (isChanged && (present === foreign || !isSame(present, read()))) {
      const { dev, ino } = this.#volume.statsOf(path) ?? {}
      if (dev !== stats.dev || ino !== stats.ino) this.#collisions.add(path)
    }
  }

  /** Whether this is the log of a colliding database, which SQLite would apply to the other one. */
  #isLogOfCollision(path: string): boolean {
    const suffix = companionSuffixes.find(one => path.endsWith(one))
    return suffix !== undefined && this.#collisions.has(path.slice(0, -suffix.length))
  }

  /** Saves the colliding files as a further path of the volume, which nothing mounts. */
  #setCollisionsAside(): void {
    const { source, subpath, copy } = this.#request
    if (this.#collisions.size === 0) return
    const stem = decodeURIComponent(basename(source)).replace(/^:/, '').slice(0, 60)
    const nameOf = (number: number): string => `${stem}.unmerged-${number}`
    const dirOf = (number: number) => join(dirname(source), encodeURIComponent(nameOf(number)))
    let number = 1
    while (existsSync(dirOf(number))) number += 1
    const aside = new FileTree(dirOf(number))
    for (const path of this.#collisions) {
      const stats = this.#copy.statsOf(pathBelow(path, subpath)) as Stats
      aside.put(this.#draftOf(path, stats), path || nameOfText(basename(copy)))
    }
    this.#state.addEvent({ kind: 'set-aside', saved_as: nameOf(number) }, [...this.#collisions])
  }

  #draftOf(path: string, stats: Stats): string {
    const from = this.#copy.fileOf(pathBelow(path, this.#request.subpath))
    const draft = join(this.#request.scratch, 'written')
    rmSync(draft, { force: true })
    if (stats.isSymbolicLink()) symlinkSync(readlinkSync(from, 'buffer'), draft)
    else linkOrCopy(from, draft, stats)
    setOwner(draft, stats)
    return draft
  }
}

/** A hard link takes no space and no time, but needs one file system and the file's owner. */
function linkOrCopy(from: Buffer, to: string, { atime, mtime }: Stats): void {
  try {
    linkSync(from, to)
  } catch (cause) {
    if (!['EXDEV', 'EPERM', 'EMLINK', 'ENOTSUP'].includes(Object(cause).code)) throw cause
    copyFileSync(from, to)
    utimesSync(to, atime, mtime)
  }
}
