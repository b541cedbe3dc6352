/** Finds what a change would reach beyond the rights of a token that is not an admin's. */
import { annotationKeyOf, functionSettings } from '../../model/function-settings.ts'
import type { Annotations } from '../../model/objects.ts'
import { isHttpUrl } from '../../model/setting-types.ts'
import type { Command } from '../../store/state/commands.ts'
import { newImagesOf } from '../../store/state/features.ts'
import type { Reads } from '../../store/state/state.ts'
import { whyQuotaChange } from '../limits/quota-check.ts'
import { stepsIn, stepsOf } from './summary.ts'

const { onSuccess, onFailure } = functionSettings.queue
const bundlePrefix = 'bundle:'

/** Why only an admin may make the change; undefined if others may. */
export function whyAdminOnly(state: Reads, command: Command): string | undefined {
  for (const step of stepsIn(command)) {
    const old = step.type === 'app.update' ? state.app(step.id)?.syslogUrl : ''
    const created = step.type === 'app.create' ? step.app.syslogUrl : ''
    const url = step.type === 'app.update' ? (step.patch.syslogUrl ?? '') : created
    // fnd would write the app's output to any socket of the host, with its own privileges.
    if (url !== old && /^unix/i.test(url)) return 'a unix socket as syslog_url'
    const reason = whyQuotaChange(state, step)
    if (reason !== undefined) return reason
  }
  return undefined
}

/** Why a token for the app may not make the change; undefined if it may. */
export function whyOutside(state: Reads, app: string, command: Command): string | undefined {
  if (stepsOf(state, command).some(step => step.app !== app)) return 'this change is outside it'
  for (const step of stepsIn(command)) {
    const reason =
      step.type === 'fn.create'
        ? whyDestination(app, step.fn.annotations, {})
        : (step.type === 'fn.update' || step.type === 'fn.deploy') &&
          whyDestination(app, step.patch.annotations ?? {}, state.fn(step.id)?.annotations ?? {})
    if (reason) return reason
  }
  return whyForeignCode(state, app, newImagesOf(command, state))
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
function whyDestination(app: string, written: Annotations, old: Annotations): string | undefined {
  for (const setting of [onSuccess, onFailure]) {
    const key = annotationKeyOf(setting)
    const destination: unknown = JSON.parse(written[key] ?? 'null')
    if (typeof destination !== 'string' || written[key] === old[key]) continue
    if (isHttpUrl(destination) || !destination.includes('/')) continue
    if (!destination.startsWith(`${app}/`)) return `${setting.name} names ${destination}`
  }
  return undefined
}
