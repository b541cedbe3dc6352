/** Finds the subfolders that a mount needs although its files are not uploaded. Pure. */

import { posix, resolve } from 'node:path'
import { isBelow, relativePath } from '../../../bundler/platform.ts'
import type { FileMode } from '../../../model/images/file-modes.ts'
import { isSubpath } from '../../../model/named-volumes/layout.ts'
import type { Subfolders } from '../../../model/named-volumes/subfolders.ts'
import { storedLengthMax } from '../../../model/settings/container-setting-types.ts'
import { isWithin } from '../../../model/volumes/volume-settings.ts'
import type { Stack } from '../spec/stack.ts'
import { inspectFolder } from './contents.ts'
import { folderModeOf } from './modes.ts'
import type { MountPlan } from './plan.ts'
import type { Mount, Source } from './sources.ts'

/** `binds` are the local paths of one service, and `targets` all of its mount points. */
export function subfoldersOf(
  stack: Stack,
  binds: readonly (MountPlan & { readonly mount: Mount })[],
  plans: readonly MountPlan[],
  targets: readonly string[],
): Subfolders {
  const all: Record<string, Record<string, FileMode>> = {}
  let room = storedLengthMax
  const sorted = binds.toSorted((a, b) => (a.mount.target < b.mount.target ? -1 : 1))
  for (const { mount, ...plan } of sorted.filter(({ place }) => place !== undefined)) {
    const { target, service } = mount
    const inner = targets.filter(one => one.startsWith(`${target}/`))
    const omitted = pathsOf(stack, plan, plans)
      .filter(path => !inner.some(one => isWithin(posix.join(target, path), one)))
      .filter(path => {
        const entry = { [path]: folderModeOf(stack, resolve(plan.source.path, path)) ?? {} }
        const { length } = JSON.stringify(target in all ? entry : { [target]: entry })
        if (!isSubpath(path) || length > room) return true
        room -= length
        all[target] = Object.assign(all[target] ?? {}, entry)
        return false
      })
    if (omitted.length > 0)
      stack.reading.notes.add(
        `warning: ${service}: ${target} does not get all subfolders of ${plan.source.label}, such as ${omitted[0]}, because they are too many or have a colon in their name; copy them in with fnd volumes cp`,
      )
  }
  return all
}

/** Relative paths, sorted. A synced folder lacks only those of the unsynced folders inside it. */
function pathsOf(stack: Stack, plan: MountPlan, plans: readonly MountPlan[]): string[] {
  const { source, sendsFiles } = plan
  const unsent = sendsFiles
    ? plans.filter(one => !one.sendsFiles && isBelow(one.source.path, source.path))
    : [plan]
  const paths = unsent.flatMap(({ source: one }) => {
    const at = relativePath(source.path, one.path)
    const own = ownFoldersOf(stack, one).map(path => posix.join(at, path))
    return at === '' || own.length === 0 ? own : [at, ...own]
  })
  return [...new Set(paths)].sort()
}

/**
 * Files in a folder that is not synced are mostly the data of a local run, and so are the folders
 * beside them. Only a placeholder then shows that a subfolder belongs to the project.
 */
function ownFoldersOf(stack: Stack, source: Source): readonly string[] {
  if (source.kind !== 'folder' || (source.isOfHost && source.choice !== 'sync')) return []
  const { isEmpty, paths, keptFolders } = inspectFolder(stack, source.path)
  return isEmpty ? paths : keptFolders
}
