/** What a changed service mounts, and which of its earlier files lie at those paths. Pure. */

import { createHash } from 'node:crypto'
import { FndError } from '../../base/errors.ts'
import { shellWord } from '../../base/shell-word.ts'
import type { Fn } from '../objects.ts'
import { isMountTarget } from '../settings/container-setting-types.ts'
import { functionSettings } from '../settings/function-settings.ts'
import { readSettings } from '../settings/setting.ts'
import { isWithin, volumeSettings } from '../volumes/volume-settings.ts'
import type { PlacedMount } from './layout.ts'

export type Service = Pick<Fn, 'name' | 'image' | 'annotations'>

/** A service as a change leaves it. */
export interface ChangedService extends Service {
  /** Whether the change itself sets `--volume`. Otherwise its paths are left from before. */
  readonly setsPaths: boolean
}

export interface WantedMount extends Omit<PlacedMount, 'dir'> {
  /** The path of `--volume` that was mounted here until this change. */
  readonly formerPath?: string | undefined
}

export interface WantedVolumes {
  readonly service: string
  /** The paths of `--volume` that no named volume replaces. */
  readonly paths: readonly string[]
  readonly mounts: readonly WantedMount[]
}

/** Throws `FndError` if the service would no longer see files that it keeps. */
export function wantedVolumesOf(app: string, fn: ChangedService, old?: Service): WantedVolumes {
  const own = volumeSettings(fn.annotations).paths
  const before = volumeSettings(old?.annotations)
  const who = `${app}/${fn.name}`
  const mounts = mountsOf(who, fn).map((mount): WantedMount => {
    const { name, target } = mount
    const former = before.mounts.find(one => one.target === target)
    const isNew = former === undefined && !before.paths.some(path => mayBeAt(path, target))
    if (mount.isSynced && (isNew || former?.needsFiles)) return { ...mount, needsFiles: true }
    if (former !== undefined) return mount
    const unclear = own.find(path => path !== target && mayBeAt(path, target))
    if (unclear !== undefined && !fn.setsPaths) {
      throw refusal(
        `${who} keeps files in ${unclear}, which may be ${target}. To give them to ${name}, ` +
          `remove that path in the same change, with --prune or --volume ''; otherwise set it again`,
      )
    }
    const formerPath = before.paths.find(
      path => path === target || (!own.includes(path) && mayBeAt(path, target)),
    )
    return { ...mount, formerPath }
  })
  const paths = own.filter(path => !mounts.some(({ target }) => target === path))
  for (const path of before.paths) {
    const isLeft = !paths.includes(path) && !mounts.some(one => one.formerPath === path)
    const overlapping = mounts
      .filter(one => !one.formerPath && !before.mounts.some(({ target }) => target === one.target))
      .find(({ target }) => isWithin(target, path) || (isLeft && isWithin(path, target)))
    if (overlapping === undefined) continue
    const { name, target } = overlapping
    throw refusal(
      `${name} at ${target} would lack the files that ${who} keeps in ${path}. First change that ` +
        `path with fnd fns update ${shellWord(who)} --volume ${shellWord(target)}, which leaves ` +
        `them in place, or first mount a named volume at ${path} alone`,
    )
  }
  return { service: fn.name, paths, mounts }
}

/**
 * Whether a `--volume` path may be mounted at `target`. A relative path depends on the image's
 * working directory, which is known only when a container starts.
 */
export function mayBeAt(path: string, target: string): boolean {
  return path.startsWith('/') ? path === target : target.endsWith(`/${path}`)
}

export function refusal(detail: string): FndError {
  return new FndError('volume-refused', { detail })
}

function mountsOf(who: string, { name, image, annotations }: ChangedService): WantedMount[] {
  const settings = readSettings(functionSettings.service, annotations)
  if (image.startsWith('bundle:') || settings.commands === undefined) return []
  const { namedMounts = [], mountOptions, keepsImageVolumes, paths } = volumeSettings(annotations)
  const targets = [...namedMounts.map(({ target }) => target), ...(settings.tmpfs ?? [])]
  const repeated = targets.find((target, at) => targets.indexOf(target) < at)
  if (repeated !== undefined) throw refusal(`${who} has two mounts at ${repeated}; remove one`)
  const ofImage = Object.entries((keepsImageVolumes && settings.imageVolumes) || {})
    .filter(([target, isFree]) => isFree && isMountTarget(target) && !targets.includes(target))
    .filter(([target]) => !paths.some(path => mayBeAt(path, target)))
    .map(([target]) => ({
      name: nameFor(name, target),
      target,
      isReadOnly: false,
      isOfImage: true,
    }))
  const named = namedMounts.map((mount): WantedMount => {
    const { subpath, sync, ignore } = mountOptions?.[mount.target] ?? {}
    return {
      ...mount,
      ...(subpath && { subpath }),
      ...(sync && { isSynced: true }),
      ...(ignore && { ignored: ignore }),
    }
  })
  return [...named, ...ofImage]
}

/** The data is stored under this name, so its form must never change. */
function nameFor(service: string, target: string): string {
  const words = `${service}${target}`.replace(/\W+/g, '-').replace(/^-/, '').slice(0, 60)
  return `${words}-${createHash('sha256').update(`${service}${target}`).digest('hex').slice(0, 6)}`
}
