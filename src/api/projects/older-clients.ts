/**
 * Refuses the deploy of a client below the floor. For a later one, it keeps the stored settings
 * that the client does not know, and so cannot mean to remove. Pure.
 */

import { FndError } from '../../base/errors.ts'
import { deployAgeHeader } from '../../model/access.ts'
import { floor } from '../../model/floor.ts'
import type { Fn } from '../../model/objects.ts'
import { allSettings } from '../../model/settings/function-settings.ts'
import { annotationKeyOf } from '../../model/settings/setting.ts'
import type { ProjectFn, ProjectInput } from '../../wire/deploys.ts'
import { prefers } from '../access/notices.ts'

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
  const known = input.settings_version ?? Number.POSITIVE_INFINITY
  const keys = allSettings.filter(({ since = 0 }) => since > known).map(annotationKeyOf)
  if (!input.prune || keys.length === 0) return input
  const complete = <F extends Pick<ProjectFn, 'name' | 'annotations'>>(fn: F): F => {
    const { annotations: given = {} } = fn
    const stored = findStored(fn.name)?.annotations ?? {}
    const missing = keys.filter(key => key in stored && !(key in given))
    if (missing.length === 0) return fn
    onKept(fn.name)
    const kept = Object.fromEntries(missing.map(key => [key, JSON.parse(stored[key] ?? '""')]))
    return { ...fn, annotations: { ...given, ...kept } }
  }
  const rest = input.rest && { ...input.rest, functions: input.rest.functions.map(complete) }
  return { ...input, functions: input.functions.map(complete), ...(rest && { rest }) }
}
