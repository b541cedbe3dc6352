/** Translates each entry of `volumes` into settings, and says what it has become. Pure. */

import { posix } from 'node:path'
import { shellWord } from '../../../base/shell-word.ts'
import type { FileMode } from '../../../model/images/file-modes.ts'
import type { Subfolders } from '../../../model/named-volumes/subfolders.ts'
import type { NamedMount } from '../../../model/settings/container-setting-types.ts'
import type { FileField, FuncFile } from '../../project/format.ts'
import { targetOf } from '../spec/long-forms.ts'
import type { Stack } from '../spec/stack.ts'
import type { Value } from '../spec/value.ts'
import { hasReadOnlyRoot } from '../translate/privileges.ts'
import { checkTarget } from '../translate/settings.ts'
import { declaredName, definitionOf } from '../translate/variables.ts'
import { folderModeOf } from './modes.ts'
import { mountNotesOf } from './notes.ts'
import { type MountPlan, overlaps, planMounts } from './plan.ts'
import { Sharing, type StoredApart } from './sharing.ts'
import { type Mount, type MountHistory, sourcesOf } from './sources.ts'
import { subfoldersOf } from './subfolders.ts'
import { longTmpfsOptions, shortTmpfsOptions } from './tmpfs.ts'
import { anonymousVolumeName, hashOf, separateVolumeName } from './volume-names.ts'

export interface ServiceMounts {
  readonly volumes: NamedMount[]
  /** By mount point. */
  readonly volumeOptions: NonNullable<FuncFile['volume_options']>
  /** By mount point, for the folders whose files are not uploaded. */
  readonly folderModes: Record<string, FileMode>
  readonly subfolders: Record<string, Subfolders[string]>
  readonly files: FileField[]
  readonly tmpfs: string[]
  /** By mount point. */
  readonly tmpfsOptions: Record<string, string>
  /** Short hashes of the uploaded paths, which fit into an annotation. */
  readonly uploads: string[]
}

/** One service's mount of a local path. */
interface Bind extends MountPlan {
  readonly mount: Mount
}

/** By service. */
export function mountsOf(stack: Stack, history: MountHistory): Map<string, ServiceMounts> {
  const all = new Map<string, ServiceMounts>()
  const binds: Mount[] = []
  for (const [name, service] of stack.services) {
    const result: ServiceMounts = {
      volumes: [],
      volumeOptions: {},
      folderModes: {},
      subfolders: {},
      files: [],
      tmpfs: [],
      tmpfsOptions: {},
      uploads: [],
    }
    all.set(name, result)
    for (const item of service.itemsOf('tmpfs')) {
      const target = posix.resolve('/', item.text().replace(/:.*/, ''))
      addTmpfs(result, service, { item, target }, shortTmpfsOptions(item))
    }
    for (const item of service.itemsOf('volumes')) {
      const [type, target] = [item.textOf('type'), targetOf('volumes', item)]
      const isReadOnly = item.get('read_only')?.flag() ?? false
      const mount = { service: name, item, target, isReadOnly }
      if (type === 'tmpfs') addTmpfs(result, service, mount, longTmpfsOptions(item))
      else if (type === 'volume') addDeclaredVolume(stack, result, mount)
      else if (type === 'bind' && item.textOf('source')) binds.push(mount)
      else item.refuse('needs the type volume or tmpfs, or the type bind with a source')
    }
  }
  addBinds(stack, all, binds, history)
  return all
}

function addTmpfs(
  { tmpfs, tmpfsOptions }: ServiceMounts,
  service: Value,
  { item, target }: Pick<Mount, 'item' | 'target'>,
  options: readonly string[],
): void {
  // Every container already has a writable `/dev/shm`.
  if ((target === '/dev/shm' && !options.includes('ro')) || !checkTarget(item, target)) return
  tmpfs.push(target)
  if (options.length > 0) tmpfsOptions[target] = options.join()
  // fnd's default allows programs there, which Docker's does not, and which would undo `read_only`.
  else if (hasReadOnlyRoot(service)) tmpfsOptions[target] = 'noexec'
}

function addDeclaredVolume(stack: Stack, { volumes }: ServiceMounts, mount: Mount): void {
  const { item, service, target, isReadOnly } = mount
  const source = item.textOf('source')
  const definition = source === undefined ? undefined : definitionOf(stack, 'volumes', item)
  if ((source !== undefined && definition === undefined) || !checkTarget(item, target)) return
  const name =
    (definition && declaredName(definition)) ?? source ?? anonymousVolumeName(service, target)
  volumes.push({ name, target, isReadOnly })
  describe(mount, `is the volume ${name}`)
}

function describe({ service, item, target }: Mount, text: string): void {
  item.origin.scope.reading.notes.add(`${service}: ${target} ${text}`)
}

function addBinds(
  stack: Stack,
  all: ReadonlyMap<string, ServiceMounts>,
  mounts: readonly Mount[],
  history: MountHistory,
): void {
  const { notes } = stack.reading
  const sources = sourcesOf(stack, mounts)
  for (const { label, mounts } of sources.filter(one => one.choice === 'omit'))
    for (const mount of mounts)
      describe(
        mount,
        label === mount.target
          ? 'is not mounted, and stays as it is in the image'
          : `stays as it is in the image, without ${label}`,
      )
  const plans = planMounts(stack, sources, history)
  const planned = plans
    .flatMap(plan => plan.source.mounts.map(mount => ({ ...plan, mount })))
    .filter(({ mount }) => checkTarget(mount.item, mount.target))
  const binds = separateIfStoredApart(stack, all, planned, history)
  for (const bind of binds) {
    const result = all.get(bind.mount.service) as ServiceMounts
    addBind(result, bind, history)
    const mode = bind.sendsFiles ? undefined : firstModeOf(stack, bind, history)
    if (mode !== undefined) result.folderModes[bind.mount.target] = mode
  }
  for (const [service, { volumes, files, tmpfs, subfolders }] of all) {
    const own = binds.filter(one => one.mount.service === service)
    const targets = [...[...volumes, ...files].map(({ target }) => target), ...tmpfs]
    Object.assign(subfolders, subfoldersOf(stack, own, plans, targets))
    const synced = own.filter(one => one.place && one.sendsFiles)
    // The note advises `:ro`, which would not prevent the pause if there were another volume.
    if (synced.length > 0 && synced.length === volumes.length)
      notes.add(pauseNoteOf(service, synced, plans))
  }
  for (const note of mountNotesOf(stack, plans, history)) notes.add(note)
}

/**
 * The local mode counts only when a folder is first mounted. Otherwise a deploy from another
 * machine would restart a database.
 */
function firstModeOf(stack: Stack, bind: Bind, history: MountHistory): FileMode | undefined {
  const { service, target } = bind.mount
  const isMounted = history.layouts.get(service)?.mounts.some(one => one.target === target)
  return isMounted
    ? history.fileModes?.get(service)?.[target]
    : folderModeOf(stack, bind.source.path)
}

function pauseNoteOf(
  service: string,
  synced: readonly Bind[],
  plans: readonly MountPlan[],
): string {
  const labels = plans
    .filter(({ source, place }) => place && (source.isWritable || source.choice === 'sync'))
    .filter(({ source }) => synced.some(one => overlaps(one.source, source)))
    .map(({ source }) => source.label)
  return `${service}: pauses in a deploy and stays on one node, to keep what is written to ${labels.join(', ') || 'its files'}; if nothing is, add :ro`
}

/** Gives a service its own volume for a folder that it cannot share yet. Uploads come first. */
function separateIfStoredApart(
  { name: app, reading }: Stack,
  all: ReadonlyMap<string, ServiceMounts>,
  binds: readonly Bind[],
  history: MountHistory,
): Bind[] {
  const sharing = new Sharing(history)
  for (const [service, { volumes }] of all)
    for (const { name } of volumes) sharing.connect(service, name)
  const rankOf = ({ place, sendsFiles, mount, source }: Bind): number => {
    if (place === undefined) return 0
    const isPlain =
      !sendsFiles && place.subpath === '' && !history.uploads.has(hashOf(source.label))
    return isPlain ? 1 : mount.isReadOnly ? 3 : 2
  }
  const written = new Set<string>()
  return binds
    .toSorted((a, b) => rankOf(a) - rankOf(b))
    .map(bind => {
      const { place, mount, sendsFiles } = bind
      const apart = place && sharing.connect(mount.service, place.volume)
      if (place === undefined || apart === undefined) return bind
      const volume = separateVolumeName(place.volume, apart.own)
      // A second copy of a plain volume would only be empty, so the mount is left as it is, for the
      // server to refuse.
      if (rankOf(bind) === 1 && !history.volumes.has(volume)) return bind
      reading.notes.add(ownCopyNoteOf(app, bind, apart))
      if (!mount.isReadOnly) written.add(volume)
      return {
        ...bind,
        place: written.has(volume) || !sendsFiles ? { ...place, volume } : undefined,
      }
    })
}

function ownCopyNoteOf(app: string, { mount, source }: Bind, apart: StoredApart): string {
  const [own, other] = [apart.own, apart.other].map(one => shellWord(`${app}/${one}`))
  return (
    `warning: ${mount.service} has its own copy of ${source.label}, because its data is stored ` +
    `apart from that of ${other}; to share the files, run fnd stop ${shellWord(app)}, ` +
    `fnd volumes merge ${own} ${other} and fnd start ${shellWord(app)}, and deploy again`
  )
}

function addBind(result: ServiceMounts, bind: Bind, history: MountHistory): void {
  const { source, place, sendsFiles, ignored, mount } = bind
  const { target, isReadOnly } = mount
  const hash = hashOf(source.label)
  if (sendsFiles) result.files.push({ source: source.path, target, read_only: isReadOnly })
  // A folder that only this checkout lacks is uploaded again when it is back.
  if (sendsFiles || (history.uploads.has(hash) && source.choice !== 'volume'))
    result.uploads.push(hash)
  if (place === undefined) {
    const writes = isReadOnly ? '' : '; what a container writes there is discarded when it stops'
    return describe(mount, `is uploaded from ${source.label}${writes}`)
  }
  const { volume: name, subpath } = place
  result.volumes.push({ name, target, isReadOnly })
  if (sendsFiles || subpath !== '') {
    result.volumeOptions[target] = {
      ...(subpath !== '' && { subpath }),
      ...(sendsFiles && { sync: true }),
      ...(ignored.length > 0 && { ignore: [...ignored] }),
    }
  }
  const origin = sendsFiles ? 'synced with' : 'in place of'
  describe(mount, `is ${subpath && 'in '}the volume ${name}, ${origin} ${source.label}`)
}
