/**
 * Decides what each local path becomes. Whatever a service can write is kept in a volume, and paths
 * that lie inside each other share one, as they share a disk under Compose. Pure.
 */
import { basename, dirname } from 'node:path'
import { isBelow, isWithin, relativePath } from '../../../bundler/platform.ts'
import type { Stack } from '../spec/stack.ts'
import { inspectFolder, isNamedLikeFile } from './contents.ts'
import {
  copyCommand,
  fixOf,
  type MountHistory,
  refuse,
  type Source,
  systemPath,
} from './sources.ts'
import { hashOf, volumeName } from './volume-names.ts'

export interface Place {
  readonly volume: string
  /** Empty for the whole volume. */
  readonly subpath: string
}

export interface MountPlan {
  readonly source: Source
  /** Undefined for an upload, of which each container gets a copy. */
  readonly place: Place | undefined
  /** Whether this deploy uploads the local files. */
  readonly sendsFiles: boolean
  /** The relative paths of the volumes inside the folder, which do not get its files. */
  readonly ignored: readonly string[]
}

/** Leaves out the sources that are omitted or refused. */
export function planMounts(
  stack: Stack,
  sources: readonly Source[],
  history: MountHistory,
): MountPlan[] {
  return new Planner(stack, sources, history).plan()
}

export function overlaps(a: Source, b: Source): boolean {
  return isWithin(a.path, b.path) || isWithin(b.path, a.path)
}

class Planner {
  readonly #stack: Stack
  readonly #history: MountHistory
  readonly #sources: readonly Source[]
  /** The sources that may be kept in a volume. */
  readonly #candidates: readonly Source[]

  constructor(stack: Stack, sources: readonly Source[], history: MountHistory) {
    this.#stack = stack
    this.#history = history
    this.#sources = sources.filter(one => one.choice !== 'omit' && this.#isAllowed(one))
    const free = this.#sources
      .filter(one => one.choice !== 'upload')
      .filter(one => one.kind !== 'other' || this.#needsVolume(one))
    const isWritten = (source: Source): boolean =>
      free.some(one => one.isWritable && overlaps(one, source))
    this.#candidates = free.filter(one => this.#needsVolume(one) || isWritten(one))
  }

  plan(): MountPlan[] {
    const places = new Map(this.#candidates.map(one => [one, this.#placeOf(one)]))
    const isWritten = (source: Source): boolean =>
      this.#candidates
        .filter(one => places.get(one)?.volume === places.get(source)?.volume)
        .some(one => one.isWritable && overlaps(one, source))
    const drafts = this.#sources.map(source => {
      const place = this.#needsVolume(source) || isWritten(source) ? places.get(source) : undefined
      return { source, place, sendsFiles: place === undefined || this.#isSynced(source, place) }
    })
    const plans = drafts.map((draft): MountPlan => {
      const { path } = draft.source
      const inner = drafts.filter(one => !one.sendsFiles && isBelow(one.source.path, path))
      const ignored = inner.map(one => relativePath(path, one.source.path)).sort()
      return { ...draft, ignored: draft.place && draft.sendsFiles ? ignored : [] }
    })
    for (const plan of plans) this.#check(plan)
    return plans
  }

  #isAllowed(source: Source): boolean {
    const { path, isOfHost, choice } = source
    if (!isOfHost || choice !== undefined || this.#hasPlainVolume(source)) return true
    const fix =
      systemPath.test(path) || path.endsWith('.sock')
        ? `leave the mount out with ${fixOf(source, 'omit')}, or run this service outside fnd`
        : `use a path in the project, or keep its data in a volume with ${fixOf(source, 'volume')}`
    refuse(source, `but a service gets nothing of its host; ${fix}`)
    return false
  }

  /** Whether the source is a volume even if nothing writes to it. */
  #needsVolume(source: Source): boolean {
    const isChosen = source.choice === 'volume' || source.choice === 'sync'
    return (
      isChosen || !source.hasFiles || this.#hasPlainVolume(source) || this.#hasAbsentWriter(source)
    )
  }

  /**
   * Whether a deployed service that this deploy leaves out, as for an inactive profile, writes to
   * the source's volume. The services that read the volume must still see those files.
   */
  #hasAbsentWriter({ mounts }: Source): boolean {
    const { layouts } = this.#history
    const written = [...layouts]
      .filter(([service]) => !this.#stack.services.has(service))
      .flatMap(([, layout]) => layout.mounts.flatMap(one => (one.isReadOnly ? [] : one.name)))
    return mounts.some(({ service, target }) =>
      layouts
        .get(service)
        ?.mounts.some(one => one.isSynced && one.target === target && written.includes(one.name)),
    )
  }

  #hasPlainVolume(source: Source): boolean {
    return this.#history.volumes.has(this.#plainNameOf(source))
  }

  /** The name of a volume that begins without the project's files. */
  #plainNameOf({ isOfHost, label, path }: Source): string {
    return isOfHost ? volumeName('host', label.replace(/^\//, '')) : this.#nameOf('folder', path)
  }

  #nameOf(prefix: 'folder' | 'project' | 'file', path: string): string {
    return volumeName(prefix, relativePath(this.#stack.dir, path) || '.')
  }

  /** Data stays where it is, also after the mount of the folder around it has been removed. */
  #placeOf(source: Source): Place {
    const { path, kind, isOfHost } = source
    const { volumes } = this.#history
    const ofFile = { volume: this.#nameOf('file', path), subpath: fileNameOf(path) }
    if (isOfHost)
      return { volume: this.#plainNameOf(source), subpath: kind === 'file' ? ofFile.subpath : '' }
    if (kind !== 'folder' && volumes.has(ofFile.volume)) return ofFile
    const folders = this.#foldersAround(path).slice(kind === 'file' ? 1 : 0)
    for (const folder of folders) {
      const names = [this.#nameOf('project', folder), this.#nameOf('folder', folder)]
      const volume = names.find(name => volumes.has(name))
      if (volume !== undefined) return { volume, subpath: relativePath(folder, path) }
    }
    const mounted = this.#candidates.filter(one => !one.isOfHost)
    const outermost = folders.flatMap(one => mounted.find(it => it.path === one) ?? []).at(-1)
    if (outermost === undefined) return ofFile
    const prefix = outermost.hasFiles && outermost.choice !== 'volume' ? 'project' : 'folder'
    const volume = this.#nameOf(prefix, outermost.path)
    return { volume, subpath: relativePath(outermost.path, path) }
  }

  /**
   * Returns the path and the folders above it. The list ends at a symbolic link, because the files
   * behind a link are not in the folder that contains the link.
   */
  #foldersAround(path: string): string[] {
    const isLast = dirname(path) === path || this.#stack.reading.disk.isLink(path)
    return isLast ? [path] : [path, ...this.#foldersAround(dirname(path))]
  }

  /**
   * Whether the local files are synced into the volume. A folder that began empty is not synced,
   * because files that appear in it are mostly the data of a local run.
   */
  #isSynced(source: Source, place: Place): boolean {
    if (!source.hasFiles || source.choice === 'volume') return false
    if (source.choice === 'sync' || source.kind === 'file' || this.#wasUploaded(source)) return true
    if (place.subpath === '') return place.volume !== this.#plainNameOf(source)
    return !this.#isMounted(place)
  }

  #wasUploaded({ label }: Source): boolean {
    return this.#history.uploads.has(hashOf(label))
  }

  #isMounted({ volume, subpath }: Place): boolean {
    const mounts = [...this.#history.layouts.values()].flatMap(layout => layout.mounts)
    return mounts.some(one => one.name === volume && (one.subpath ?? '') === subpath)
  }

  #check({ source, place, sendsFiles, ignored }: MountPlan): void {
    const { kind, choice, path } = source
    if (place !== undefined && !sendsFiles) return this.#checkWithoutFiles(source, place)
    if (kind !== 'file' && kind !== 'folder')
      return refuse(source, 'which is not a file or folder that can be read; remove the mount')
    if (kind === 'file' || choice !== undefined) return
    const { obstacle } = inspectFolder(this.#stack, path, ignored)
    if (obstacle === undefined) return
    // If the server has the folder already, the local data is probably that of a trial run.
    const fix = this.#wasUploaded(source)
      ? `to leave the server's files as they are, write ${fixOf(source, 'volume')}; or name just the local data in the folder's .fndignore`
      : `write ${fixOf(source, 'volume')}, deploy, and copy it in: ` +
        `${copyCommand(this.#stack, source)}. ` +
        'If the folder has project files too, name the data in its .fndignore'
    refuse(source, `which looks like live data (${obstacle}); ${fix}`)
  }

  #checkWithoutFiles(source: Source, place: Place): void {
    const { kind, path, choice, mounts } = source
    if (this.#isMounted(place)) return
    if (kind === 'file')
      return refuse(
        source,
        `which is a file, and so cannot begin empty; write ${fixOf(source, 'sync')}`,
      )
    if (choice !== undefined || this.#hasPlainVolume(source)) return
    const fix = `add its content, or make it a volume with ${fixOf(source, 'volume')}`
    if (this.#wasUploaded(source))
      return refuse(source, `which the last deploy uploaded, but is now missing or empty; ${fix}`)
    const mustExist =
      isNamedLikeFile(path) || mounts[0].item.get('bind', 'create_host_path')?.flag() === false
    if (kind === 'missing' && mustExist)
      refuse(
        source,
        `which does not exist; create it, or if it is a folder, write ${fixOf(source, 'volume')}`,
      )
  }
}

/** A single file is stored under this name in its volume, so the form must never change. */
function fileNameOf(path: string): string {
  return basename(path).replace(/[:\p{Cc}]/gu, '_')
}
