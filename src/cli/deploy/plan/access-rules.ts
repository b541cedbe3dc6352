/** Refuses code that would be served without one of its project's access rules. */

import { CliError } from '../../../base/cli-error.ts'
import type { BundleContent } from '../../../bundler/bundle.ts'
import { relativePath } from '../../../bundler/platform.ts'
import { access, route } from '../../../model/settings/sections/http.ts'
import { annotationKeyOf } from '../../../model/settings/setting.ts'

type Annotations = Readonly<Record<string, unknown>> | null | undefined

/** A function that demands a token of every caller needs no further rule. */
export function refuseDroppedRule(
  { droppedRule }: BundleContent,
  sent: Annotations,
  stored: Annotations,
): void {
  const isClosed = [access.isPrivate, route.jwtKey]
    .map(annotationKeyOf)
    .some(key => sent?.[key] ?? stored?.[key])
  if (droppedRule === undefined || isClosed) return
  const { file, path, fix } = droppedRule
  const ways = [
    ...(fix === undefined ? [] : [fix]),
    ...(path === undefined ? [] : ['name the protected files in .fndignore']),
    'pass --private, so that every request needs a token',
  ]
  const problem =
    `${relativePath('.', file)} may keep visitors from ${path ?? 'this code'}, ` +
    'but fnd does not apply that file, so everyone would get in'
  throw new CliError('usage', problem, {
    hint: `${ways.join('; or ')}; if everyone may get in, remove the rule`,
    files: [file],
  })
}
