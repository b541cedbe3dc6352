/** A named volume on disk, to which tests apply bundles and containers' copies. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buildIndex, completeEntries, objectId } from '../../../src/store/bundles/trees/entries.ts'
import {
  applyProjectFiles,
  findSyncWork,
  inspectMounts,
  recheckConflicts,
  updateMounts,
} from '../../../src/volumes/sync/apply.ts'
import type { MountUsers } from '../../../src/volumes/sync/owners.ts'
import type { FilesVersion, MountPlace } from '../../../src/volumes/sync/project-files.ts'
import { readSyncReport } from '../../../src/volumes/sync/state.ts'
import { FileTree, textOfName } from '../../../src/volumes/sync/tree.ts'
import { mergeUpload } from '../../../src/volumes/uploads/merge.ts'
import { writeFiles } from '../../files.ts'

/** By path. The path `''` makes the mount a single file, and a text with `#!` is executable. */
export type Files = Record<string, string>

type Source = FilesVersion['sources'][number] & { key: string }

export class SyncedVolume {
  readonly dir = mkdtempSync(join(tmpdir(), 'fnd-sync-'))
  readonly source = join(this.dir, 'site')

  #sources: Source[] = []

  /** Puts these files first among the wanted ones, as the deploy of one service does. */
  want(project: Files, options: Partial<MountPlace> = {}) {
    const { key, subpath, covered } = this.#placeOf(options)
    const others = this.#sources.filter(one => one.key !== key)
    this.#sources = [{ ...this.#bundleOf(project), key, subpath, covered }, ...others]
  }

  /** Does what the deploy of a service with these files does. */
  start(project: Files, options: Partial<MountPlace & MountUsers> = {}) {
    this.want(project, options)
    this.restart(options)
  }

  /** Does what is done for the mounts of services that keep running. */
  refresh(...keys: string[]) {
    const request = { ...this.#placeOf({}), keys, files: this.#files }
    if (!inspectMounts(request).isUpToDate) updateMounts(request)
    return inspectMounts(request).changed
  }

  get #files() {
    return { id: JSON.stringify(this.#sources), sources: this.#sources }
  }

  /** Does what any start of a service does. */
  restart(options: Partial<MountPlace & MountUsers> = {}, { isRunning = false } = {}) {
    const version = JSON.stringify(options)
    const request = { ...this.#placeOf(options), files: this.#files, version, isRunning }
    const root = { uid: 0, gid: 0 }
    const users = { root, user: root, permissions: [], target: '/site', isReadOnly: false }
    const work = findSyncWork(request)
    if (work === 'apply') applyProjectFiles(request, { ...users, ...options })
    if (work === 'recheck') recheckConflicts(request)
  }

  /** Returns a function that merges a container's copy, which began with `uploaded`. */
  copyOf(uploaded: Files, left: Files, options: Partial<MountPlace> = {}) {
    const copy = join(mkdtempSync(join(this.dir, 'copy-')), 'site')
    writeFiles(copy, left)
    return () => mergeUpload({ ...this.#placeOf(options), copy, files: this.#bundleOf(uploaded) })
  }

  write(files: Files) {
    writeFiles(this.source, files)
  }

  read(dir = this.source): Files {
    const tree = new FileTree(dir)
    const files = [...tree.walk('')].filter(([, stats]) => stats.isFile())
    return Object.fromEntries(
      files.map(([path]) => [textOfName(path), readFileSync(tree.fileOf(path), 'utf8')]),
    )
  }

  get conflicts() {
    return readSyncReport(this.source)?.conflicts.paths ?? []
  }

  get overridden() {
    return readSyncReport(this.source)?.overridden ?? []
  }

  get events() {
    return readSyncReport(this.source)?.events.map(one => `${one.kind} ${one.paths}`) ?? []
  }

  [Symbol.dispose]() {
    rmSync(this.dir, { recursive: true })
  }

  #placeOf(options: Partial<MountPlace>): MountPlace {
    const scratch = mkdtempSync(join(this.dir, 'scratch-'))
    return {
      source: this.source,
      subpath: '',
      key: 'web',
      covered: [],
      liveKeys: ['web', 'front'],
      mounted: [],
      scratch,
      ...options,
    }
  }

  #bundleOf(files: Files) {
    const objects = join(this.dir, 'objects')
    const entries = Object.entries(files).map(([path, text]) => {
      const id = objectId(Bun.SHA256.hash(text, 'hex'), text.startsWith('#!'))
      writeFiles(objects, { [id]: text })
      return { path: join('0/site', path), id, bytes: text.length }
    })
    const index = buildIndex(completeEntries(entries))
    for (const [id, bytes] of index.objects) writeFileSync(join(objects, id), bytes)
    return { treesDir: this.dir, hash: index.hash, path: '0/site' }
  }
}
