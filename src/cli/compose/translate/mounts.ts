/** Decides what each entry of `volumes` becomes, and says so. Pure. */
import { posix } from 'node:path'
import { shellWord } from '../../../base/shell-word.ts'
import { isBelow, isWithin, relativePath } from '../../../bundler/platform.ts'
import type { NamedMount } from '../../../model/container-setting-types.ts'
import type { FileField } from '../../project/format.ts'
import { targetOf } from '../spec/long-forms.ts'
import type { Stack } from '../spec/stack.ts'
import type { Value } from '../spec/value.ts'
import { inspectFolder, isDataFile, isNamedLikeFile } from './live-data.ts'
import { checkTarget } from './settings.ts'
import { declaredName, definitionOf } from './variables.ts'
import { anonymousVolumeName, hashOf, volumeName } from './volume-names.ts'

/** What earlier deploys have made of the app's mounts. */
export interface MountHistory {
  /** The names of its volumes, also of those that nothing mounts now. */
  readonly volumes: ReadonlySet<string>
  /** The `uploads` of all services. */
  readonly uploads: ReadonlySet<string>
}

export interface ServiceMounts {
  readonly volumes: NamedMount[]
  readonly files: FileField[]
  readonly tmpfs: string[]
  /** Short hashes of the uploaded paths, which fit into an annotation. */
  readonly uploads: string[]
}

const systemPath = /^\/(?:$|(?:etc|proc|sys|dev|run|var\/run)(?:\/|$))/

const choices = ['volume', 'upload', 'omit'] as const
type Choice = (typeof choices)[number]

interface Mount {
  readonly service: string
  readonly item: Value
  readonly target: string
  readonly isReadOnly: boolean
  readonly result: ServiceMounts
}

/** A local path. It becomes the same thing for all services that mount it. */
interface Source {
  readonly path: string
  /** Relative to the first file, unless it is a path of the host. */
  readonly label: string
  readonly isOfHost: boolean
  readonly volume: string
  readonly first: Mount
  readonly mounts: readonly Mount[]
  readonly writtenAt: readonly string[]
}

/** By service. */
export function mountsOf(stack: Stack, history: MountHistory): Map<string, ServiceMounts> {
  const all = new Map<string, ServiceMounts>()
  const binds: Mount[] = []
  for (const [name, service] of stack.services) {
    const result: ServiceMounts = { volumes: [], files: [], tmpfs: [], uploads: [] }
    all.set(name, result)
    for (const item of service.itemsOf('tmpfs'))
      addTmpfs(result, item, posix.resolve('/', item.text().replace(/:.*/, '')))
    for (const item of service.itemsOf('volumes')) {
      const [type, target] = [item.textOf('type'), targetOf('volumes', item)]
      const isReadOnly = item.get('read_only')?.flag() ?? false
      const mount = { service: name, item, target, isReadOnly, result }
      if (type === 'tmpfs') addTmpfs(result, item, target)
      else if (type === 'volume') addDeclaredVolume(stack, mount)
      else if (type === 'bind' && item.textOf('source')) binds.push(mount)
      else item.refuse('needs the type volume or tmpfs, or the type bind with a source')
    }
  }
  addBinds(stack, binds, history)
  return all
}

function addTmpfs({ tmpfs }: ServiceMounts, item: Value, target: string): void {
  // Every container has this one.
  if (target !== '/dev/shm' && checkTarget(item, target)) tmpfs.push(target)
}

function addDeclaredVolume(stack: Stack, mount: Mount): void {
  const source = mount.item.textOf('source')
  if (source === undefined)
    return addVolume(mount, anonymousVolumeName(mount.service, mount.target))
  const definition = definitionOf(stack, 'volumes', mount.item)
  if (definition !== undefined) addVolume(mount, declaredName(definition) ?? source)
}

function addVolume(mount: Mount, name: string, more = ''): void {
  const { item, target, isReadOnly, result } = mount
  if (!checkTarget(item, target)) return
  result.volumes.push({ name, target, isReadOnly })
  describe(mount, `is the volume ${name}${more}`)
}

function describe({ service, item, target }: Mount, text: string): void {
  item.origin.scope.reading.notes.add(`${service}: ${target} ${text}`)
}

function sourceOf({ dir }: Stack, path: string, mounts: Mount[]): Source {
  const first = mounts[0] as Mount
  const written = first.item.textOf('source') ?? ''
  const isOutside = dir === '/' || !isWithin(path, dir)
  const isAbsolute = /^(?:[/~\\]|\w:)/.test(written)
  // On Linux, `C:\data` resolves to a path in the project.
  const isOfHost = isOutside ? isAbsolute || systemPath.test(path) : /^\w:/.test(written)
  const own = isOfHost ? posix.join(written, '.') : relativePath(dir, path) || '.'
  const label = isOfHost || /^\.\.?(?:\/|$)/.test(own) ? own : `./${own}`
  const volume = volumeName(isOfHost ? 'host' : 'folder', own.replace(/^\//, ''))
  const writtenAt = mounts.filter(one => !one.isReadOnly).map(one => one.target)
  return { path, label, isOfHost, volume, first, mounts, writtenAt }
}

function addBinds(stack: Stack, binds: readonly Mount[], history: MountHistory): void {
  const byPath = Map.groupBy(binds, ({ item }) => item.get('source')?.path() ?? '')
  const chosen = new Map<string, Choice | undefined>()
  for (const [key, value] of stack.root.get('x-fnd', 'mounts')?.entries() ?? []) {
    const path = value.with(key).path()
    if (!byPath.has(path)) value.warn('has no effect, because no service mounts that path')
    const choice = choices.find(one => one === value.text())
    chosen.set(path, choice ?? value.refuse('must be volume, upload or omit'))
  }
  const volumes: Source[] = []
  const uploads: Source[] = []
  for (const [path, mounts] of byPath) {
    const source = sourceOf(stack, path, mounts)
    const choice = chosen.get(path) ?? choose(stack, source, history)
    if (choice === 'upload') uploads.push(source)
    if (choice === 'volume') volumes.push(source)
    for (const mount of choice === 'omit' ? mounts : [])
      describe(mount, `stays as it is in the image, without ${source.label}`)
  }
  for (const source of uploads) addUpload(stack, source)
  for (const source of volumes) {
    addFolderVolume(stack, source, history, uploads)
    const outer = volumes.find(one => isBelow(source.path, one.path))
    if (outer === undefined || chosen.has(source.path)) continue
    const cause = `which would be a volume apart from that of ${outer.label}`
    refuse(
      source,
      `${cause}; mount only one of them, or accept that with ${fixOf(source, 'volume')}`,
    )
  }
}

function fixOf({ label }: Source, choice: Choice): string {
  return `the top-level "x-fnd: {mounts: {${label}: ${choice}}}"`
}

function refuse({ label, mounts }: Source, reason: string): undefined {
  for (const { item } of mounts) item.refuse(`mounts ${label}, ${reason}`)
}

function copyCommand({ name, reading }: Stack, { path, mounts, first }: Source): string {
  const { service, target } = mounts.find(one => !one.isReadOnly) ?? first
  return `fnd volumes cp ${shellWord(reading.shown(path))} ${name}/${service}:${shellWord(target)}`
}

function choose(stack: Stack, source: Source, history: MountHistory): Choice | undefined {
  const { path, label, first, writtenAt } = source
  const { disk } = stack.reading
  if (['/etc/localtime', '/etc/timezone'].includes(label)) return 'omit'
  if (history.volumes.has(source.volume)) return 'volume'
  const asVolume = fixOf(source, 'volume')
  if (source.isOfHost) {
    const fix =
      systemPath.test(path) || path.endsWith('.sock')
        ? 'remove the mount, or run this service outside fnd'
        : `use a path in the project, or keep its data in a volume with ${asVolume}`
    return refuse(source, `but a service gets nothing of its host; ${fix}`)
  }
  const kind = disk.kindOf(path)
  if (kind === 'other' || (kind === 'file' && !isDataFile(path, writtenAt))) return 'upload'
  if (kind === 'file') {
    const fix = 'move it to a folder of its own, mount that, and copy it in with fnd volumes cp'
    return refuse(source, `which looks like live data, but only a folder can be a volume; ${fix}`)
  }
  const contents = kind === 'folder' ? inspectFolder(disk, path, writtenAt) : undefined
  const wasUploaded = history.uploads.has(hashOf(label))
  if (contents?.isEmpty === false) {
    if (contents.evidence === undefined) return 'upload'
    const copy = `write ${asVolume}, deploy, and copy it in: ${copyCommand(stack, source)}`
    const otherwise = 'For project files write upload instead, or omit if the image has them'
    return refuse(
      source,
      `which looks like live data (${contents.evidence}); ${copy}. ${otherwise}`,
    )
  }
  const fix = `add its content, or make it a volume with ${asVolume}`
  if (wasUploaded)
    return refuse(source, `which the last deploy uploaded, but is now missing or empty; ${fix}`)
  const mustExist =
    isNamedLikeFile(path) || first.item.get('bind', 'create_host_path')?.flag() === false
  return kind === 'missing' && mustExist ? refuse(source, `which does not exist; ${fix}`) : 'volume'
}

function addFolderVolume(
  stack: Stack,
  source: Source,
  history: MountHistory,
  uploads: readonly Source[],
): void {
  const { disk, notes } = stack.reading
  const { path, label, volume } = source
  for (const mount of source.mounts) addVolume(mount, volume, `, in place of ${label}`)
  const kind = disk.kindOf(path)
  if (kind === 'file')
    refuse(source, `which is a file, and so cannot be a volume; write ${fixOf(source, 'upload')}`)
  if (kind !== 'folder' || inspectFolder(disk, path, []).isEmpty) {
    if (source.writtenAt.length === 0 && !history.volumes.has(volume))
      notes.add(
        `warning: ${label} has no files, and no service can write any; is it not built yet?`,
      )
    return
  }
  for (const outer of uploads.filter(one => isBelow(path, one.path))) {
    const fix = "make sure that this folder's .fndignore names it"
    notes.add(
      `warning: the data in ${label} lies within the uploaded folder ${outer.label}; ${fix}`,
    )
  }
  const copy = `to copy them in: ${copyCommand(stack, source)}`
  notes.add(
    history.volumes.has(volume)
      ? `${label} stays a volume, so its files here are not uploaded; x-fnd.mounts can change that, or ${copy}`
      : `warning: the new volume ${volume} lacks the files of ${label}; ${copy}`,
  )
}

function addUpload({ reading }: Stack, source: Source): void {
  const { path, label } = source
  if (!['file', 'folder'].includes(reading.disk.kindOf(path)))
    refuse(source, 'which is not a file or folder that can be read; remove the mount')
  for (const mount of source.mounts.filter(one => checkTarget(one.item, one.target))) {
    const { target, isReadOnly, result } = mount
    result.files.push({ source: path, target, read_only: isReadOnly })
    result.uploads.push(hashOf(label))
    const writes = isReadOnly ? '' : '; what a container writes there is discarded when it stops'
    describe(mount, `is uploaded from ${label}${writes}`)
  }
}
