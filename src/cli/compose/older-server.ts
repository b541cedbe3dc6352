/** Lets a Compose file deploy to a cluster that lacks some of its settings. Pure. */

import { allSettings } from '../../model/settings/function-settings.ts'
import { fieldNameOf } from '../../model/settings/setting.ts'
import type { FuncFile } from '../project/format.ts'
import type { Project } from '../project/load.ts'
import type { Stack } from './spec/stack.ts'

const protections: readonly string[] = [
  'read_only',
  'cap_drop',
  'tmpfs_options',
  'networks',
  'outbound',
]

/**
 * Leaves out the settings that are newer than `version`, and adds a warning to the stack's notes. A
 * protection, or a setting that `x-fnd` states, is kept, so that the server refuses it.
 */
export function withoutNewerSettings(stack: Stack, project: Project, version: number): Project {
  const newer = allSettings
    .filter(({ since }) => since > version)
    .map(fieldNameOf)
    .filter(field => !protections.includes(field))
  const omitted = new Set<string>()
  const fns = project.fns.map(fn => {
    const isStated = (field: string) => stack.services.get(fn.name)?.get('x-fnd', field)
    const own = newer.filter(field => field in fn.fields && !isStated(field))
    for (const field of own) omitted.add(field)
    const kept = Object.entries(fn.fields).filter(([field]) => !own.includes(field))
    return { ...fn, fields: Object.fromEntries(kept) as FuncFile }
  })
  if (omitted.size > 0) {
    stack.reading.notes.add(
      `warning: these settings need a newer fnd on every node, and are left out until a deploy after the upgrade: ${[...omitted].sort().join(', ')}`,
    )
  }
  return { ...project, fns }
}
