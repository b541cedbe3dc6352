/**
 * Refuses the deploy of a client below the floor. For a later one, it keeps the stored settings
 * that the client does not know, and so cannot mean to remove. Pure.
 */

import { FndError } from '../../base/errors.ts'
import { deployAgeHeader } from '../../model/access.ts'
import { floor } from '../../model/floor.ts'
import { filesSetting } from '../../model/images/mounted-files.ts'
import type { Fn } from '../../model/objects.ts'
import { mountText, namedMounts } from '../../model/settings/container-setting-types.ts'
import { allSettings, functionSettings } from '../../model/settings/function-settings.ts'
import { annotationKeyOf } from '../../model/settings/setting.ts'
import { namedVolumesSetting, volumeSettings } from '../../model/volumes/volume-settings.ts'
import type { ProjectFn, ProjectInput } from '../../wire/deploys.ts'
import { prefers } from '../access/notices.ts'

/** The documented default for a program that does not say which settings it knows. */
const unstatedVersion = 10
const initKey = annotationKeyOf(functionSettings.service.hasInit)
const optionsKey = annotationKeyOf(functionSettings.volume.mountOptions)

/** Throws `FndError` for a deploy from the command line of a release below the floor. */
export function checkClient({ settings_version: version }: ProjectInput, request: Request): void {
  const isTooOld = version === undefined ? isCommandLine(request) : version < floor.commandVersion
  if (isTooOld) throw new FndError('client-too-old')
}

/** Releases up to 0.7.0 state no version. Other programs need not either, and must keep working. */
function isCommandLine(request: Request): boolean {
  const { headers } = request
  const isBun = headers.get('user-agent')?.startsWith('Bun/') === true
  return isBun && headers.has(deployAgeHeader) && prefers(request, 'confirm-discards')
}

export function withUnknownSettings(
  input: ProjectInput,
  findStored: (name: string) => Fn | undefined,
  onKept: (name: string) => void,
): ProjectInput {
  const known = input.settings_version ?? unstatedVersion
  const keys = allSettings.filter(({ since }) => since > known).map(annotationKeyOf)
  if (!input.prune || keys.length === 0) return input
  const complete = <F extends Pick<ProjectFn, 'name' | 'annotations'>>(fn: F): F => {
    const { annotations: given = {} } = fn
    const stored = findStored(fn.name)?.annotations ?? {}
    const missing = keys.filter(key => key in stored && !(key in given))
    if (missing.length === 0) return fn
    onKept(fn.name)
    // A newer client implies `init: false`, and removing it would restart the service.
    if (keys.includes(optionsKey) && stored[initKey] === 'false' && !(initKey in given))
      missing.push(initKey)
    const kept = Object.fromEntries(missing.map(key => [key, JSON.parse(stored[key] ?? '""')]))
    const mounts = missing.includes(optionsKey) && mountsWithOptions(given, stored)
    return { ...fn, annotations: { ...given, ...kept, ...mounts } }
  }
  const rest = input.rest && { ...input.rest, functions: input.rest.functions.map(complete) }
  // A program may send a service in several steps, and a service that has finished, such as a
  // database seed, must not run again in each of them. The command line says that itself.
  const defaults = input.settings_version === undefined && { keep_finished: true }
  const functions = input.functions.map(fn => ({ ...defaults, ...complete(fn) }))
  return { ...input, functions, ...(rest && { rest }) }
}

/**
 * Keeps the stored mounts that have options. An older client sends plain files in place of a synced
 * volume, and a separate volume in place of a subpath.
 */
function mountsWithOptions(
  given: Readonly<Record<string, unknown>>,
  stored: Fn['annotations'],
): Record<string, string> {
  const wanted = namedMounts.read(String(given[namedVolumesSetting] ?? '')) ?? []
  const { namedMounts: present = [], mountOptions = {} } = volumeSettings(stored)
  const kept = present
    .filter(({ target }) => target in mountOptions)
    .filter(({ target }) => given[filesSetting] || wanted.some(one => one.target === target))
  const others = wanted.filter(({ target }) => !kept.some(one => one.target === target))
  return { [namedVolumesSetting]: [...kept, ...others].map(mountText).sort().join() }
}
