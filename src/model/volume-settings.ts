/** What a function's settings say about its volume. */

import { shellWord } from '../base/shell-word.ts'
import type { Rollout } from './deploys/rollout.ts'
import { annotationKeyOf, defaultsOf, functionSettings, readSettings } from './function-settings.ts'
import type { Annotations, App, Fn } from './objects.ts'

export const volumesSetting = annotationKeyOf(functionSettings.volume.paths)

interface StoredFn {
  readonly app: App
  readonly fn: Fn
  readonly rollout?: Rollout | undefined
}

const defaults = defaultsOf(functionSettings.volume)

export function volumeSettings(annotations: Annotations = {}) {
  return { ...defaults, paths: [], ...readSettings(functionSettings.volume, annotations) }
}

/** During a rollout, either version counts. */
export function hasVolume({ fn, rollout }: StoredFn): boolean {
  return (
    (fn.annotations[volumesSetting] ?? rollout?.previous.annotations[volumesSetting]) !== undefined
  )
}

/** The paths of both versions. */
export function mountedPathsOf(route: StoredFn | undefined): string[] {
  const versions = [route?.fn, route?.rollout?.previous]
  return [...new Set(versions.flatMap(one => volumeSettings(one?.annotations).paths))]
}

export function volumeNameOf({ app, fn }: StoredFn): string {
  return `${app.name}/${fn.name}`
}

/** Whether `path` is `dir` or lies below it. */
export function isWithin(path: string, dir: string): boolean {
  return `${path}/`.startsWith(`${dir}/`)
}

/** Those of `paths` that none of `dirs` contains. */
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

/** `--volume` replaces all paths, so advice to add one repeats the others. `word` is quoted. */
export function volumeFlagsWith(mounted: readonly string[], word: string): string {
  const words = new Set([...mounted.map(shellWord), word])
  return Array.from(words, one => `--volume ${one}`).join(' ')
}
