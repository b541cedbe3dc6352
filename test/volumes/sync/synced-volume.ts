/** A named volume on disk, to which tests apply bundles and containers' copies. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { buildIndex, completeEntries, objectId } from '../../../src/store/bundles/trees/entries.ts'
import {
  applyProjectFiles,
  findSyncWork,
  recheckConflicts,
} from '../../../src/volumes/sync/apply.ts'
import type { MountUsers } from '../../../src/volumes/sync/owners.ts'
import type { MountPlace } from '../../../src/volumes/sync/project-files.ts'
import { readSyncReport } from '../../../src/volumes/sync/state.ts'
import { FileTree, textOfName } from '../../../src/volumes/sync/tree.ts'
import { mergeUpload } from '../../../src/volumes/uploads/merge.ts'

/** By path. The path `''` makes the mount a single file, and a text with `#!` is executable. */
export type Files = Record<string, string>

export function writeFiles(dir: string, files: Files) {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(dir, path)), { recursive: true })
    writeFileSync(join(dir, path), text)
  }
}

export class SyncedVolume {
  readonly dir = mkdtempSync(join(tmpdir(), 'fnd-sync-'))
  readonly source = join(this.dir, 'site')

  /** Does what the start of a service with these files does. */
  start(project: Files, options: Partial<MountPlace & MountUsers> = {}) {
    const files = this.#bundleOf(project)
    const version = JSON.stringify([files.hash, options])
    const request = { ...this.#placeOf(options), files, version }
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
