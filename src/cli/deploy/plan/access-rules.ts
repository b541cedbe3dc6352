/**
 * Refuses code that would be served without one of its project's access rules. The server judges
 * every change by the manifest, but it has no code in a dry run, and 0.9.0 ignores that field.
 */

import { CliError } from '../../../base/cli-error.ts'
import type { BundleContent } from '../../../bundler/bundle.ts'
import { relativePath } from '../../../bundler/platform.ts'
import { describeDroppedRule, fixesOf } from '../../../model/manifests/dropped-rule.ts'
import {
  invokeKeySetting,
  jwtKeySetting,
  privateSetting,
} from '../../../model/settings/settings.ts'

type Annotations = Readonly<Record<string, unknown>> | null | undefined

/** A function that demands a credential of every caller needs no further rule. */
export function refuseDroppedRule(
  { droppedRule }: BundleContent,
  sent: Annotations,
  stored: Annotations,
  ofApp: Annotations,
): void {
  const isClosed = [privateSetting, jwtKeySetting].some(key => sent?.[key] ?? stored?.[key])
  if (droppedRule === undefined || isClosed || ofApp?.[invokeKeySetting]) return
  const { file } = droppedRule
  const ways = [...fixesOf(droppedRule), 'pass --private, so that every request needs a token']
  const problem = describeDroppedRule({ ...droppedRule, file: relativePath('.', file) })
  throw new CliError('usage', `${problem}, so everyone would get in`, {
    hint: `${ways.join('; or ')}; if everyone may get in, remove the rule`,
    files: [file],
  })
}
