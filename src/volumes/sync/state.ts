/**
 * Records which of the project's files a named volume has received. The record is a file beside the
 * volume's directory, so no app sees it, and snapshots and backups have it together with the files.
 *
 * The file has two lines of JSON: a short header, which the event loop may read, and all paths.
 * Later releases read this format.
 */

import { closeSync, existsSync, openSync, readSync, renameSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { assert, FndError } from '../../base/errors.ts'
import { fsyncDirSync, fsyncFile, readTextIfExists } from '../../base/files/fsync.ts'
import * as is from '../../base/shape.ts'
import {
  type FileList,
  isSyncReport,
  type SyncEvent,
  type SyncReport,
} from '../../model/named-volumes/sync-report.ts'
import { type Content, directory, isVisible } from './decide.ts'
import type { BaseEntry, MergePlan } from './plan.ts'
import type { WantedFile } from './project-files.ts'
import { nameOfText, textOfName } from './tree.ts'

/** Cannot match the directory of a path, whose name is URL-encoded and so has no `#`. */
const statePrefix = '#sync-'
const headerBytesMax = 128 * 1024
const pathsShownMax = 10
const eventsMax = 6

/** A restored backup can bring any record, so its paths must not lead out of the volume. */
const isPath = is.where(is.text, path => !/(?:^|\/)\.\.(?:\/|$)|[^ -\xff]/.test(visible(path)))
const isContents = is.array(is.tuple(isPath, is.nullable(is.text)))

export type AppliedMount = is.Infer<typeof isAppliedMount>
const isAppliedMount = is.object({
  /** The version of the service for which owners and modes were set, or `''` to set them again. */
  version: is.text,
  /** The id of the wanted files that the mount shows. See `isUpToDate`. */
  wantedId: is.optional(is.text),
  /** The user that writes through the mount, as the container sees it. */
  uid: is.count,
  /** Changes with the modes and owners that the service states. */
  permissions: is.text,
  pathsWithMode: is.array(isPath),
  /** The user that must be able to read each private file. */
  readers: is.array(is.tuple(isPath, is.count)),
  subpath: is.text,
  covered: is.array(is.text),
  /** The digest of its files when its service last started. See `changedMounts`. */
  digest: is.text,
  /** Its files have changed since then, even if they have changed back. */
  hasChanged: is.optional(is.boolean),
})

const isBody = is.object({
  mounts: is.array(is.tuple(is.text, isAppliedMount)),
  base: is.array(is.tuple(isPath, is.text, is.array(is.text), is.boolean)),
  conflicts: isContents,
  unfinished: is.object({ subpath: is.text, changes: isContents }),
  restartId: is.optional(is.text),
})

/** A mount whose files have changed since its service started. */
export interface ChangedMount {
  readonly key: string
  /** False if the files have changed back. */
  readonly differs: boolean
}

type PreparedMount = Omit<AppliedMount, 'wantedId' | 'digest' | 'hasChanged'>

interface Start {
  readonly version: string
  readonly filesId: string | undefined
  readonly isRunning: boolean
}

interface Merge {
  readonly subpath: string
  readonly filesId: string | undefined
  readonly wanted: ReadonlyMap<string, WantedFile>
}

interface Written {
  readonly created: ReadonlySet<string>
  readonly removedFiles: readonly string[]
  /** The paths that could not be replaced. */
  readonly blocked: ReadonlySet<string>
}

export function stateFileOf(source: string): string {
  return join(dirname(source), statePrefix + basename(source))
}

export function isStateFile(name: string): boolean {
  return name.startsWith(statePrefix)
}

/** Undefined if there is nothing to report. The next start reports a record that is damaged. */
export function readSyncReport(source: string): SyncReport | undefined {
  if (!existsSync(stateFileOf(source))) return undefined
  using resources = new DisposableStack()
  const fd = resources.adopt(openSync(stateFileOf(source), 'r'), closeSync)
  const buffer = Buffer.allocUnsafe(headerBytesMax)
  const [header] = buffer.toString('utf8', 0, readSync(fd, buffer)).split('\n')
  const report = parse(header, isSyncReport)
  return report && report.conflicts.count + report.events.length + report.overridden.length > 0
    ? report
    : undefined
}

export class SyncState {
  /** By service and mount point. */
  readonly mounts = new Map<string, AppliedMount>()
  base = new Map<string, BaseEntry>()
  /** The project's content at each path where a service's version was kept. */
  conflicts = new Map<string, Content>()
  /**
   * Saved before the files change, so that after a crash the changes are not mistaken for a
   * service's writes.
   */
  unfinished = { subpath: '', changes: new Map<string, Content>() }
  /** The last `RestartRequest` that the home has carried out. */
  restartId: string | undefined
  readonly #file: string
  #events: readonly SyncEvent[] = []

  /** `source` is the directory of the named volume. Throws `FndError` if the record is damaged. */
  constructor(source: string) {
    this.#file = stateFileOf(source)
    const lines = existsSync(source) ? readTextIfExists(this.#file)?.split('\n') : undefined
    if (lines === undefined) return
    const [report, body] = [parse(lines[0], isSyncReport), parse(lines[1], isBody)]
    if (report === undefined || body === undefined) {
      const detail = `${this.#file} is damaged; delete it, which loses none of the volume's files`
      throw new FndError('volume-failed', { detail })
    }
    this.#events = report.events
    this.restartId = body.restartId
    for (const [key, mount] of body.mounts) this.mounts.set(key, mount)
    for (const [path, content, subpaths, isOfService] of body.base)
      this.base.set(path, { content, subpaths, isOfService })
    for (const [path, content] of body.conflicts) this.conflicts.set(path, content ?? undefined)
    this.unfinished.subpath = body.unfinished.subpath
    for (const [path, content] of body.unfinished.changes)
      this.unfinished.changes.set(path, content ?? undefined)
  }

  /**
   * `added` are subpaths of mounts that bring the path. `isFound` means that the content was
   * already in the volume, and has not been copied there.
   */
  setBase(path: string, content: Content, added: readonly string[] = [], isFound = false): void {
    const isOfService = this.base.get(path)?.isOfService ?? (isFound && content !== directory)
    const subpaths = new Set([...(this.base.get(path)?.subpaths ?? []), ...added])
    if (content === undefined) this.base.delete(path)
    else this.base.set(path, { content, subpaths: [...subpaths], isOfService })
    this.conflicts.delete(path)
  }

  /**
   * Whether the mount has been merged with the wanted files of this id, and nothing else since. The
   * id is undefined for an app without stored wanted files, where any finished merge counts.
   */
  isUpToDate(key: string, id: string | undefined): boolean {
    const mount = this.mounts.get(key)
    if (mount === undefined || this.unfinished.changes.size > 0) return false
    return id === undefined || mount.wantedId === id
  }

  setUpToDate(key: string, id: string | undefined): void {
    assert(this.unfinished.changes.size === 0, 'no mount is up to date during a merge')
    const mount = this.mounts.get(key)
    if (mount !== undefined) this.mounts.set(key, { ...mount, wantedId: id })
  }

  /** Whether a start can use the mount as it is. */
  isPrepared(key: string, { version, filesId, isRunning }: Start): boolean {
    const mount = this.mounts.get(key)
    if (mount?.version !== version || !this.isUpToDate(key, filesId)) return false
    // The record must show that the service has now started with the present files.
    return !mount.hasChanged || isRunning || filesId === undefined
  }

  /** Records the decisions on the paths that stay, and which others are about to change. */
  beginMerge(plan: MergePlan, { subpath, filesId, wanted }: Merge): void {
    assert(this.unfinished.changes.size === 0, 'the last merge is finished or recovered')
    this.base = new Map(plan.base)
    this.conflicts = new Map(plan.conflicts)
    for (const path of plan.settled) {
      const file = wanted.get(path)
      this.setBase(path, file?.content, file?.subpaths, !this.base.has(path))
    }
    this.addEvent({ kind: 'kept' }, plan.kept)
    // The merge may change what other mounts show.
    for (const [key, mount] of this.mounts)
      if (filesId !== undefined && mount.wantedId !== filesId) this.setUpToDate(key, '')
    this.unfinished = { subpath, changes: new Map(plan.changes) }
  }

  finishMerge(wanted: Merge['wanted'], { created, removedFiles, blocked }: Written): void {
    // A deploy whose files have gone back must not say that it has removed these.
    const isBack = (path: string): boolean => created.has(nameOfText(path))
    this.#events = this.#events.filter(one => one.kind !== 'removed' || !one.paths.every(isBack))
    this.addEvent({ kind: 'removed' }, removedFiles)
    for (const [path, content] of this.unfinished.changes)
      if (blocked.has(path)) this.conflicts.set(path, content)
      else this.setBase(path, content, wanted.get(path)?.subpaths)
    this.unfinished.changes.clear()
  }

  /** A service that is running already has not read the present files, whatever else starts. */
  setPrepared(key: string, mount: PreparedMount, isRunning: boolean): void {
    const { digest = this.#digestOf(mount), hasChanged } = (isRunning && this.mounts.get(key)) || {}
    this.mounts.set(key, { ...mount, digest, hasChanged })
  }

  get changedMounts(): ChangedMount[] {
    return [...this.mounts].flatMap(([key, mount]) => {
      const differs = this.#digestOf(mount) !== mount.digest
      return differs || mount.hasChanged ? { key, differs } : []
    })
  }

  /** Identifies the version of the project's files that a mount shows. */
  #digestOf(mount: Pick<AppliedMount, 'subpath' | 'covered'>): string {
    let sum = 0n
    for (const [path, { content, subpaths, isOfService }] of this.base) {
      if (isOfService || !subpaths.includes(mount.subpath) || !isVisible(path, mount)) continue
      const wanted = this.conflicts.get(path) ?? content
      sum ^= Bun.hash.xxHash64(`${path}\0${wanted}`)
    }
    return sum.toString(16)
  }

  /** Makes the next start with this mount set its owners and modes again. */
  invalidate(key: string): void {
    const mount = this.mounts.get(key)
    if (mount !== undefined) this.mounts.set(key, { ...mount, version: '' })
  }

  /** Makes the services that state modes for these new files apply them at their next start. */
  invalidateModes(created: ReadonlySet<string>): void {
    for (const [key, mount] of this.mounts)
      if (mount.pathsWithMode.some(path => created.has(path)))
        this.mounts.set(key, { ...mount, version: '', permissions: '' })
  }

  addEvent(event: Pick<SyncEvent, 'kind' | 'saved_as'>, paths: readonly string[]): void {
    if (paths.length === 0) return
    const added = { ...event, id: crypto.randomUUID(), ...listOf(paths) }
    this.#events = [...this.#events, added].slice(-eventsMax)
  }

  /** The draft is written in `scratch`, so that no snapshot has it. */
  save(scratch: string): void {
    const overridden = [...this.mounts].filter(([, one]) => this.#digestOf(one) !== one.digest)
    for (const [key, one] of overridden) this.mounts.set(key, { ...one, hasChanged: true })
    const report: SyncReport = {
      conflicts: listOf([...this.conflicts.keys()]),
      events: this.#events,
      overridden: overridden.map(([key]) => key),
    }
    const body = {
      mounts: [...this.mounts],
      base: Array.from(this.base, ([path, one]) => [
        path,
        one.content,
        one.subpaths,
        one.isOfService,
      ]),
      conflicts: [...this.conflicts],
      unfinished: { ...this.unfinished, changes: [...this.unfinished.changes] },
      restartId: this.restartId,
    }
    const draft = join(scratch, 'state')
    writeFileSync(draft, `${JSON.stringify(report)}\n${JSON.stringify(body)}`, { mode: 0o600 })
    fsyncFile(draft)
    renameSync(draft, this.#file)
    fsyncDirSync(dirname(this.#file))
  }
}

function listOf(paths: readonly string[]): FileList {
  const shown = paths.toSorted().slice(0, pathsShownMax)
  return { count: paths.length, paths: shown.map(path => visible(textOfName(path)).slice(0, 500)) }
}

function visible(text: string): string {
  return text.replace(/\p{Cc}/gu, '?')
}

function parse<T>(line: string | undefined, isValid: is.Check<T>): T | undefined {
  try {
    const value: unknown = JSON.parse(line ?? '')
    return isValid(value) ? value : undefined
  } catch {
    return undefined
  }
}
