/** What a function's settings say about its volume. */

import { shellWord } from '../../base/shell-word.ts'
import type { Rollout } from '../deploys/rollout.ts'
import type { PlacedMount } from '../named-volumes/layout.ts'
import type { Annotations, App, Fn } from '../objects.ts'
import { needsEmptyVolume, replicaGroupOf } from '../services/replica-groups.ts'
import { functionSettings } from '../settings/function-settings.ts'
import type { SnapshotTimes } from '../settings/sections/volume.ts'
import { annotationKeyOf, defaultsOf, readSettings } from '../settings/setting.ts'

export const volumesSetting = annotationKeyOf(functionSettings.volume.paths)
export const namedVolumesSetting = annotationKeyOf(functionSettings.volume.namedMounts)
export const layoutSetting = annotationKeyOf(functionSettings.volume.layout)
export const keepImageVolumesSetting = annotationKeyOf(functionSettings.volume.keepsImageVolumes)
export const imageVolumesSetting = annotationKeyOf(functionSettings.service.imageVolumes)

export interface StoredFn {
  readonly app: App
  readonly fn: Fn
  readonly rollout?: Rollout | undefined
}

const defaults = defaultsOf(functionSettings.volume)

export function volumeSettings(annotations: Annotations = {}) {
  const given = readSettings(functionSettings.volume, annotations)
  const paths: readonly string[] = given.paths ?? []
  return { ...defaults, ...given, paths, mounts: given.layout?.mounts ?? [] }
}

type Values = Readonly<Record<string, unknown>>

/** Whether a function, as the server has stored or planned it, mounts a volume. */
export function mountsVolume(annotations: Values | undefined): boolean {
  return (
    Boolean(annotations?.[volumesSetting] || annotations?.[layoutSetting]) ||
    needsEmptyVolume(annotations)
  )
}

/** Like `mountsVolume`, for a function whose named volumes may not have been placed yet. */
export function mayUseVolumes(annotations: Values = {}): boolean {
  const keys = [namedVolumesSetting, keepImageVolumesSetting, imageVolumesSetting]
  return mountsVolume(annotations) || keys.some(key => annotations[key])
}

/** During a rollout, either version counts. */
export function hasVolume({ fn, rollout }: StoredFn): boolean {
  return mountsVolume(fn.annotations) || mountsVolume(rollout?.previous.annotations)
}

/** What both versions mount of the function's volume. A path of `--volume` is its own target. */
export function mountsOf(route: StoredFn): (Omit<PlacedMount, 'name'> & { name?: string })[] {
  const { app, fn, rollout } = route
  return [fn, { ...fn, annotations: rollout?.previous.annotations ?? {} }]
    .filter(one => volumeNameOf({ app, fn: one }) === volumeNameOf(route))
    .flatMap(({ annotations }) => {
      const { paths, mounts } = volumeSettings(annotations)
      return [...paths.map(dir => ({ dir, target: dir, isReadOnly: false })), ...mounts]
    })
}

export function mountedDirsOf(routes: readonly StoredFn[]): string[] {
  return [...new Set(routes.flatMap(mountsOf).map(({ dir }) => dir))]
}

/** Caches the volume name of a layout, because every call looks up the volume of its function. */
const sharedNames = new WeakMap<Annotations, string>()

/**
 * Returns the name as `app/volume`. If a rollout changes the volume, the new volume counts until
 * the rollout fails.
 */
export function volumeNameOf({ app, fn, rollout }: StoredFn): string {
  const previous = rollout?.previous.annotations
  const isPrevious = rollout?.failure !== undefined || !mountsVolume(fn.annotations)
  const annotations = previous && isPrevious && mountsVolume(previous) ? previous : fn.annotations
  if (layoutSetting in annotations && !sharedNames.has(annotations))
    sharedNames.set(annotations, volumeSettings(annotations).layout?.volume ?? fn.name)
  return `${app.name}/${sharedNames.get(annotations) ?? fn.name}`
}

/** The functions that share a volume get the largest limit that is set, and fail over together. */
export function sharedSettingsOf(members: readonly StoredFn[]): {
  sizeMb: number
  failsOver: boolean
} {
  const all = members.map(({ fn }) => readSettings(functionSettings.volume, fn.annotations))
  return {
    sizeMb: Math.max(0, ...all.map(one => one.sizeMb ?? 0)) || defaults.sizeMb,
    failsOver:
      all.some(one => one.failsOver) && !members.some(({ fn }) => replicaGroupOf(fn.annotations)),
  }
}

/** A member of a replica group needs fewer snapshots, because the others have its latest writes. */
const memberIntervalMs = 3_600_000

/**
 * Returns the snapshot times that the functions of a volume ask for. Undefined if fnd chooses the
 * times.
 */
export function snapshotTimesOf(members: readonly StoredFn[]): SnapshotTimes[] | undefined {
  const given = members.flatMap(({ fn }) => volumeSettings(fn.annotations).snapshotEvery ?? [])
  if (given.length > 0) return [...new Set(given)].sort()
  return members.some(({ fn }) => replicaGroupOf(fn.annotations)) ? [memberIntervalMs] : undefined
}

export function membersOf<T extends StoredFn>(volume: string, routes: readonly T[]): T[] {
  return routes.filter(route => hasVolume(route) && volumeNameOf(route) === volume)
}

/** Whether `path` is `dir` or lies below it. */
export function isWithin(path: string, dir: string): boolean {
  return `${path}/`.startsWith(`${dir}/`)
}

/** Returns the `paths` that none of `dirs` contains. */
export function pathsOutside(paths: readonly string[], dirs: readonly string[] = []): string[] {
  return paths.filter(path => !dirs.some(dir => isWithin(path, dir)))
}

/** The paths that cover both lists, with none inside another. */
export function joinPaths(paths: readonly string[], more: readonly string[]): string[] {
  const added = pathsOutside(more, paths)
  return [...pathsOutside(paths, added), ...added]
}

/** The annotation that sets these paths. */
export function pathsAnnotation(paths: readonly string[]): Annotations {
  return { [volumesSetting]: JSON.stringify(paths.join()) }
}

/** Adds to a previous version what the `next` one mounts at these paths. */
export function withLentMounts(
  previous: Annotations,
  next: Annotations,
  lent: readonly string[],
): Annotations {
  const [old, now] = [volumeSettings(previous), volumeSettings(next)]
  const named = now.mounts.filter(one => lent.includes(one.target))
  const paths = lent.filter(path => !named.some(one => one.target === path))
  const added = named.filter(one => !old.mounts.some(({ target }) => target === one.target))
  const volume = now.layout?.volume
  const canAdd = added.length > 0 && (old.layout?.volume ?? volume) === volume
  const joined = paths.reduce((all, path) => joinPaths(all, [path]), old.paths)
  return {
    ...previous,
    ...(paths.length > 0 && pathsAnnotation(joined)),
    ...(canAdd && {
      [layoutSetting]: JSON.stringify({ volume, mounts: [...old.mounts, ...added] }),
    }),
  }
}

/**
 * Advice for a service with named volumes must not suggest `--volume`, which shared volumes and
 * Compose rule out.
 */
export function usesNamedVolumes(annotations: Annotations | undefined): boolean {
  const { namedMounts, keepsImageVolumes } = volumeSettings(annotations)
  return keepsImageVolumes || namedMounts !== undefined
}

/** `--volume` replaces all paths, so advice to add one repeats the others. `word` is quoted. */
export function volumeFlagsWith(mounted: readonly string[], word: string): string {
  const words = new Set([...mounted.map(shellWord), word])
  return Array.from(words, one => `--volume ${one}`).join(' ')
}
