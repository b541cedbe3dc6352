/**
 * Gives each named volume a row and a directory. Services that are connected by names get one row,
 * and a name stays where it was first put. Pure.
 */

import { shellWord } from '../../base/shell-word.ts'
import type { Volume } from '../volumes/volume.ts'
import {
  imageVolumesSetting,
  isWithin,
  layoutSetting,
  volumeSettings,
  volumesSetting,
} from '../volumes/volume-settings.ts'
import { newDirOf, type VolumeLayout } from './layout.ts'
import {
  type ChangedService,
  mayBeAt,
  refusal,
  type Service,
  type WantedMount,
  type WantedVolumes,
  wantedVolumesOf,
} from './wanted.ts'

export interface StoredApp {
  readonly name: string
  readonly services: readonly Service[]
  /** The volume rows. Rows of other apps are ignored. */
  readonly volumes: readonly Pick<Volume, 'name' | 'names' | 'last'>[]
}

interface Place {
  /** The name of the row, without its app. */
  readonly volume: string
  readonly dir: string
}

/** Annotations as a request has them, where `''` removes one. */
export type AssignedSettings = Readonly<Record<string, VolumeLayout | string>>

/**
 * Returns the annotations to write, by service name. Throws `FndError` if a service would need two
 * rows, or lose its files.
 */
export function assignVolumes(
  app: StoredApp,
  changed: readonly ChangedService[],
): Map<string, AssignedSettings> {
  const all = changed.map(fn => wantedVolumesOf(app.name, fn, storedService(app, fn.name)))
  const places = knownPlaces(app, changed)
  for (const wanted of all) takeOverPaths(app.name, wanted, places)
  for (const { service, mounts } of all.toSorted(writersFirst)) {
    for (const mount of mounts) {
      const place = places.get(mount.name) ?? findEarlierFiles(app, service, mount, places)
      if (place !== undefined) places.set(mount.name, place)
    }
  }
  const assigned = new Map<string, AssignedSettings>()
  for (const group of groupsOf(all)) {
    const volume = volumeFor(app, group.toSorted(writersFirst), places)
    for (const wanted of group) {
      checkPathsAreApart(app.name, wanted, places)
      const mounts = wanted.mounts.map(({ formerPath: _, ...mount }) => ({
        ...mount,
        dir: places.get(mount.name)?.dir ?? newDirOf(mount.name),
      }))
      const { annotations = {} } = changed[all.indexOf(wanted)] ?? {}
      const now = volumeSettings(annotations)
      const isListStale = !now.keepsImageVolumes && imageVolumesSetting in annotations
      assigned.set(wanted.service, {
        ...(isListStale && { [imageVolumesSetting]: '' }),
        ...(now.layout && { [layoutSetting]: '' }),
        ...(mounts.length > 0 && { [layoutSetting]: { volume, mounts } }),
        ...(wanted.paths.length < now.paths.length && { [volumesSetting]: wanted.paths.join() }),
      })
    }
  }
  return assigned
}

function storedService({ services }: StoredApp, name: string): Service | undefined {
  return services.find(one => one.name === name)
}

/**
 * Finds the row and the directory of each named volume. A volume's row takes precedence, but it
 * records a name only at its first mount. Newer names are looked up in the stored services, or else
 * in the change itself, which may have been planned together with the rest of its project.
 */
function knownPlaces(app: StoredApp, changed: readonly Service[]): Map<string, Place> {
  const places = new Map<string, Place>()
  for (const { annotations } of [...changed, ...app.services]) {
    const { volume = '', mounts = [] } = volumeSettings(annotations).layout ?? {}
    for (const { name, dir } of mounts) places.set(name, { volume, dir })
  }
  for (const row of app.volumes) {
    const [owner, volume = ''] = row.name.split('/')
    if (owner !== app.name) continue
    for (const [name, dir] of Object.entries(row.names ?? {})) places.set(name, { volume, dir })
  }
  return places
}

/**
 * Gives a named volume the directory of the `--volume` path that it replaces. The directory is not
 * renamed, so the previous version and earlier snapshots still find it.
 */
function takeOverPaths(app: string, wanted: WantedVolumes, places: Map<string, Place>): void {
  const who = `${app}/${wanted.service}`
  for (const { name, formerPath: dir } of wanted.mounts) {
    if (dir === undefined) continue
    const place = places.getOrInsert(name, { volume: wanted.service, dir })
    if (place.volume === wanted.service && place.dir === dir) continue
    const other = `${app}/${place.volume}`
    throw refusal(
      `${who} keeps its own files in ${dir}, but ${name} would have those of ${other}. Remove ` +
        'the path of the service whose files are not needed, which deletes nothing, and deploy ' +
        `again; for example: fnd fns update ${shellWord(who)} --volume ''`,
    )
  }
}

/**
 * Finds the files that the service had at the mount point: a `VOLUME` of its image, or a `--volume`
 * path that it no longer mounts.
 */
function findEarlierFiles(
  app: StoredApp,
  service: string,
  { target, subpath, isSynced }: WantedMount,
  places: ReadonlyMap<string, Place>,
): Place | undefined {
  // The project's files hide what an image has at their mount point.
  if (isSynced || subpath !== undefined) return undefined
  const { mounts, paths } = volumeSettings(storedService(app, service)?.annotations)
  const former = mounts.find(one => one.target === target)
  if (former !== undefined) return former.isOfImage ? places.get(former.name) : undefined
  const row = app.volumes.find(({ name }) => name === `${app.name}/${service}`)
  const dir = Object.keys(row?.last?.sizes ?? {})
    .filter(path => mayBeAt(path, target) && !paths.includes(path))
    .find(path => !places.values().some(one => one.volume === service && one.dir === path))
  return dir === undefined ? undefined : { volume: service, dir }
}

function writersFirst(a: WantedVolumes, b: WantedVolumes): number {
  const readOnly = ({ mounts }: WantedVolumes) => mounts.filter(one => one.isReadOnly).length
  return readOnly(a) - readOnly(b) || (a.service < b.service ? -1 : 1)
}

function groupsOf(all: readonly WantedVolumes[]): WantedVolumes[][] {
  let groups: WantedVolumes[][] = []
  for (const wanted of all) {
    const names = new Set(wanted.mounts.map(({ name }) => name))
    const isConnected = (group: WantedVolumes[]) =>
      names.size > 0 && group.some(({ mounts }) => mounts.some(({ name }) => names.has(name)))
    const joined = [...groups.filter(isConnected).flat(), wanted]
    groups = [...groups.filter(group => !isConnected(group)), joined]
  }
  return groups
}

function volumeFor(
  app: StoredApp,
  group: readonly WantedVolumes[],
  places: ReadonlyMap<string, Place>,
): string {
  const ofNames = group.flatMap(({ mounts }) =>
    mounts.flatMap(({ name }) => {
      const volume = places.get(name)?.volume
      return volume === undefined ? [] : { name, volume }
    }),
  )
  const [first] = ofNames
  const other = ofNames.find(({ volume }) => volume !== first?.volume)
  if (first !== undefined && other !== undefined) {
    const [from, into] = [other, first].map(({ volume }) => shellWord(`${app.name}/${volume}`))
    throw refusal(
      `${other.name} is stored in ${from} and ${first.name} in ${into}, but services that are ` +
        `connected by named volumes need one home. First run: fnd volumes merge ${from} ${into}`,
    )
  }
  // The paths of `--volume` are always in the row that has the service's name.
  const withPaths = group.filter(({ paths }) => paths.length > 0)
  const present = group.flatMap(
    ({ service }) => volumeSettings(storedService(app, service)?.annotations).layout?.volume ?? [],
  )
  const volume = first?.volume ?? withPaths[0]?.service ?? present[0] ?? group[0]?.service ?? ''
  const apart = withPaths.find(({ service }) => service !== volume)
  if (apart === undefined) return volume
  throw refusal(
    `${app.name}/${apart.service} shares the volume ${app.name}/${volume}, so it cannot use ` +
      `--volume too. Mount a named volume at ${apart.paths.join(' and ')}, which keeps the files`,
  )
}

/**
 * Refuses a `--volume` path that overlaps the directory of a named volume, because widening or
 * narrowing a path moves files.
 */
function checkPathsAreApart(
  app: string,
  { service, paths }: WantedVolumes,
  places: ReadonlyMap<string, Place>,
): void {
  for (const [name, { volume, dir }] of places) {
    const path = paths.find(one => one !== dir && (isWithin(one, dir) || isWithin(dir, one)))
    if (volume !== service || path === undefined) continue
    throw refusal(
      `${path} of ${app}/${service} overlaps ${dir}, whose files now belong to ${name}; ` +
        'mount a named volume there instead',
    )
  }
}
