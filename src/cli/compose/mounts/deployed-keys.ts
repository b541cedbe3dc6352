/** Compares the private files of a project with those of its last deploy. Pure. */

import { relativePath } from '../../../bundler/platform.ts'
import type { FileModes } from '../../../model/images/file-modes.ts'
import { namedMounts } from '../../../model/settings/container-setting-types.ts'
import { service as rows } from '../../../model/settings/sections/service.ts'
import { annotationKeyOf, type Setting } from '../../../model/settings/setting.ts'
import { isWithin } from '../../../model/volumes/volume-settings.ts'
import type { WireFn } from '../../../wire/objects.ts'
import type { Project, ProjectFn } from '../../project/load.ts'
import { uploadsKey } from '../project.ts'
import type { Stack } from '../spec/stack.ts'
import { isPrivate } from './modes.ts'
import { labelOf } from './sources.ts'
import { hashOf } from './volume-names.ts'

/** The annotation that records that a deploy has reported which key files stay readable. */
const openKeysKey = 'fnd-deploy/open-keys'

/**
 * 0.7.0 let every user of a container read a mounted key file. A service deployed then keeps that
 * access until the file has an owner, because fnd cannot know which user reads it. The user is told
 * once who can read each file.
 */
export function withDeployedKeys(stack: Stack, project: Project, all: readonly WireFn[]): Project {
  const fns = project.fns.map((fn): ProjectFn => {
    const { name, fields } = fn
    const stored = all.find(one => one.name === name)
    const modes = Object.entries(fields.file_modes ?? {})
    noteStatedPrivacy(stack, fn, stored)
    const added = modes.filter(
      ([path, mode]) => isPrivate(mode) && !mode.exact && !(path in mapOf(stored, rows.fileModes)),
    )
    const open = added.filter(
      ([path, mode]) => mode.default_owner && wasOpen(stack, fn, stored, path),
    )
    const note = (entries: typeof modes, who: string): void => {
      const paths = entries
        .slice(0, 5)
        .map(([path]) => path)
        .join(', ')
      if (paths !== '')
        stack.reading.notes.add(
          `${name}: ${who} read ${paths}; x-fnd.file_modes sets another mode or owner`,
        )
    }
    note(
      added.filter(one => !open.includes(one)),
      sharesVolume(fn, project)
        ? 'unless services with different users share it, only the owner can'
        : 'only the owner can',
    )
    if (open.length === 0) return fn
    if (!stored?.annotations?.[openKeysKey]) note(open, 'every user of the container can still')
    const { file_modes: _, ...others } = fields
    const kept = modes.filter(one => !open.includes(one))
    const annotations = { ...fields.annotations, [openKeysKey]: true }
    return {
      ...fn,
      fields: {
        ...others,
        annotations,
        ...(kept.length > 0 && { file_modes: Object.fromEntries(kept) }),
      },
    }
  })
  return { ...project, fns }
}

/** Compose and 0.8.0 ignore the mode of a secret from a file, so it may never have applied. */
function noteStatedPrivacy(
  stack: Stack,
  { name, fields }: ProjectFn,
  stored: WireFn | undefined,
): void {
  const present = mapOf(stored, rows.fileModes) as FileModes
  const chosen = stack.services.get(name)?.get('x-fnd', 'file_modes')?.entries()
  for (const [path, mode] of Object.entries(fields.file_modes ?? {})) {
    if (!mode.exact || mode.owner || !isPrivate(mode) || isPrivate(present[path] ?? {})) continue
    const key = chosen?.has(path) ? 'its owner in x-fnd.file_modes' : 'the uid of its entry'
    stack.reading.notes.add(
      `${name}: with the mode ${mode.mode}, other users cannot read ${path}; if the service ` +
        `starts as root and reads it as another user, set ${key} to that user`,
    )
  }
}

function sharesVolume(fn: ProjectFn, { fns }: Project): boolean {
  const syncedOf = ({ fields }: ProjectFn): string[] =>
    (namedMounts.read(fields.named_volumes ?? '') ?? [])
      .filter(({ target }) => fields.volume_options?.[target]?.sync)
      .map(({ name }) => name)
  return fns.some(one => one !== fn && syncedOf(one).some(name => syncedOf(fn).includes(name)))
}

function mapOf(fn: WireFn | undefined, setting: Setting): object {
  return Object(fn?.annotations?.[annotationKeyOf(setting)])
}

function wasOpen({ dir }: Stack, fn: ProjectFn, stored: WireFn | undefined, path: string): boolean {
  const annotations = stored?.annotations
  // Releases after 0.7.0 store `init` for every new service, so 0.7.0 did not deploy this one.
  if (!annotations || (annotationKeyOf(rows.hasInit) in annotations && !annotations[openKeysKey]))
    return false
  const uploads = String(annotations[uploadsKey]).split(',')
  const sources = (fn.fields.files ?? []).flatMap(
    one => (isWithin(path, one.target) && one.source) || [],
  )
  return (
    path in mapOf(stored, rows.secretFiles) ||
    sources.some(source => uploads.includes(hashOf(labelOf(relativePath(dir, source)))))
  )
}
