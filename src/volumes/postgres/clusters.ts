/**
 * The PostgreSQL data directories of a volume during one snapshot. The scans leave out the held
 * directories of each one that is followed, and its `BaseCopy` adds the new WAL instead. A doubt
 * ends that: the directory is scanned like any other, and the pause makes it a new base.
 */
import { isControlFile } from '../disk/catalog.ts'
import { BaseCopy, type CopyDeps, type CopyState } from './base-copy.ts'
import { controlPath, DataDirectory } from './data-directory.ts'
import { findDoubt, findObstacle } from './decide.ts'

interface ClustersDeps extends CopyDeps {
  readonly files: string
}

/** Further data directories are copied in full, so that they cannot make the pause endless. */
const clustersMax = 16
const controlFilesSql = `SELECT path FROM entries INDEXED BY entries_of_postgres
  WHERE ${isControlFile} LIMIT ${clustersMax}`

export class Clusters {
  /** Why a directory could not be followed, if that has happened. */
  doubt: string | undefined
  readonly #deps: ClustersDeps
  readonly #followed = new Set<BaseCopy>()
  /** The bases that this snapshot has made, by their paths. */
  readonly #made = new Map<string, Omit<CopyState, 'dataBytes'>>()
  readonly #plainDirs = new Set<string>()
  #hasFollowed = false

  constructor(deps: ClustersDeps) {
    this.#deps = deps
    for (const [path, state] of deps.catalog.baseCopies())
      this.#followed.add(new BaseCopy(deps, path, JSON.parse(state)))
  }

  /** The directories that a scan must leave out. */
  get heldPaths(): Set<string> {
    return new Set(this.#followed.values().flatMap(copy => copy.heldPaths))
  }

  /** Like `heldPaths`, but without those of directories that are in doubt already. */
  trustedPaths(spareBytes: number): string[] {
    return [...this.#followed].flatMap(copy => {
      using dir = new DataDirectory(this.#deps.files, copy.path)
      const facts = dir.facts(copy.state.lastSegment)
      return findDoubt(copy.state, facts, spareBytes) ? [] : copy.heldPaths
    })
  }

  /** Call it before the first scan. If it returns true, that must be a scan of all files. */
  releaseAll(): boolean {
    const hasCopies = this.#followed.size > 0
    for (const copy of this.#followed) this.#release(copy)
    return hasCopies
  }

  /** Call it after each scan. If it returns false, a scan of all files must follow. */
  follow(spareBytes: number, isFrozen: boolean): boolean {
    const count = this.#followed.size
    const step = isFrozen ? 'frozen' : this.#hasFollowed ? 'again' : 'first'
    for (const copy of this.#followed) {
      copy.state = { ...copy.state, isHeld: true }
      using dir = new DataDirectory(this.#deps.files, copy.path, this.#plainDirs)
      const doubt = copy.follow(dir, spareBytes, step)
      if (doubt === undefined) continue
      this.doubt = doubt
      this.#release(copy)
    }
    this.#hasFollowed = true
    return this.#followed.size === count
  }

  /** Call it while `files` stands still, and equals the catalog apart from the held directories. */
  makeBases(files: string): void {
    const followed = new Set(this.#followed.values().map(({ path }) => path))
    this.#made.clear()
    for (const [file] of this.#deps.catalog.rows<[string]>(controlFilesSql)) {
      const path = file.slice(0, -controlPath.length - 1)
      if (followed.has(path)) continue
      using dir = new DataDirectory(files, path)
      const facts = dir.facts()
      const { control, lastSegment, marks } = facts
      const obstacle = findObstacle(facts)
      if (obstacle !== undefined) this.doubt = obstacle
      else if (control && lastSegment) this.#made.set(path, { control, lastSegment, marks })
    }
  }

  /** Call it after the last scan. */
  save(): void {
    const { catalog } = this.#deps
    const states = new Map<string, CopyState>()
    for (const [path, base] of this.#made)
      states.set(path, { ...base, dataBytes: catalog.bytesBelow(`${path}/base`) })
    for (const { path, state } of this.#followed) states.set(path, state)
    catalog.putBaseCopies(Array.from(states, ([path, one]) => [path, JSON.stringify(one)]))
  }

  #release(copy: BaseCopy): void {
    copy.release()
    this.#followed.delete(copy)
  }
}
