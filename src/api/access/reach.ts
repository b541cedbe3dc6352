/** Finds what a change would reach beyond the rights of a token that is not an admin's. */

import { functionSettings } from '../../model/function-settings.ts'
import { memoryQuotaSetting, quotaMbOf } from '../../model/memory-quota.ts'
import { annotationKeyOf } from '../../model/setting.ts'
import { isHttpUrl } from '../../model/setting-types.ts'
import type { Command } from '../../store/state/commands.ts'
import { newImagesOf } from '../../store/state/features.ts'
import type { Reads } from '../../store/state/state.ts'
import type { FnChange, Transition } from '../../store/state/transition.ts'
import { describeSteps } from './summary.ts'

const { onSuccess, onFailure } = functionSettings.queue
const bundlePrefix = 'bundle:'

/** Why only an admin may make the change; undefined if others may. */
export function whyAdminOnly({ before, after }: Transition): string | undefined {
  const url = after?.app.syslogUrl ?? ''
  // fnd would write the app's output to any socket of the host, with its own privileges.
  if (url !== before?.app.syslogUrl && /^unix/i.test(url)) return 'a unix socket as syslog_url'
  if (quotaMbOf(before?.app) === quotaMbOf(after?.app)) return undefined
  if (before === undefined) return 'setting a memory quota'
  // A deleted app could be created again without it.
  return after === undefined ? 'deleting an app that has a memory quota' : 'changing a memory quota'
}

/** Clients send back the quota that they read, which must not undo an admin's concurrent change. */
export function withoutQuota(command: Command): Command {
  if (command.type !== 'app.update' || command.patch.annotations === undefined) return command
  const { [memoryQuotaSetting]: _, ...annotations } = command.patch.annotations
  return { ...command, patch: { ...command.patch, annotations } }
}

/** Why a token for the app may not make the change; undefined if it may. */
export function whyOutside(
  state: Reads,
  app: string,
  command: Command,
  fns: readonly FnChange[],
): string | undefined {
  if (describeSteps(state, command).some(step => step.app !== app))
    return 'this change is outside it'
  const reason = fns.map(change => whyDestination(app, change)).find(Boolean)
  return reason ?? whyForeignCode(state, app, newImagesOf(command, state))
}

/** A hash is no secret, so it does not show that the app has the code. */
export function whyForeignCode(
  state: Reads,
  app: string,
  images: readonly string[],
): string | undefined {
  const bundles = images.filter(image => image.startsWith(bundlePrefix))
  if (bundles.length === 0) return undefined
  const own = state.bundlesOfApp(app)
  const foreign = bundles.find(image => !own.has(image.slice(bundlePrefix.length)))
  return foreign && `${foreign.slice(0, 100)} was not uploaded for it; upload the code first`
}

/** A destination that a token for all apps has set may stay. */
function whyDestination(app: string, { before, after }: FnChange): string | undefined {
  for (const setting of [onSuccess, onFailure]) {
    const key = annotationKeyOf(setting)
    const written = after?.wanted.annotations[key]
    const destination: unknown = JSON.parse(written ?? 'null')
    if (typeof destination !== 'string' || written === before?.fn.annotations[key]) continue
    if (isHttpUrl(destination) || !destination.includes('/')) continue
    if (!destination.startsWith(`${app}/`)) return `${setting.name} names ${destination}`
  }
  return undefined
}
