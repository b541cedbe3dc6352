/** Names the mounted files that a deploy closes to the other users of a container. Pure. */

import type { FileModes } from '../../../model/images/file-modes.ts'
import { namedMounts } from '../../../model/settings/container-setting-types.ts'
import type { Project, ProjectFn } from '../../project/load.ts'
import type { Stack } from '../spec/stack.ts'
import { isPrivate } from './modes.ts'
import type { MountHistory } from './sources.ts'

export function notePrivateFiles(
  stack: Stack,
  project: Project,
  history: Pick<MountHistory, 'fileModes'>,
): void {
  for (const fn of project.fns) {
    const present = history.fileModes?.get(fn.name) ?? {}
    noteStatedPrivacy(stack, fn, present)
    const added = Object.entries(fn.fields.file_modes ?? {})
      .filter(([path, mode]) => isPrivate(mode) && !mode.exact && !(path in present))
      .map(([path]) => path)
    if (added.length === 0) continue
    const condition = sharesVolume(fn, project)
      ? 'unless services with different users share it, '
      : ''
    stack.reading.notes.add(
      `${fn.name}: ${condition}only the owner can read ${added.slice(0, 5).join(', ')}; ` +
        'x-fnd.file_modes sets another mode or owner',
    )
  }
}

/** Compose ignores the mode of a secret from a file, so it may never have applied. */
function noteStatedPrivacy(stack: Stack, { name, fields }: ProjectFn, present: FileModes): void {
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
