/** Finds what a change would reach beyond the rights of a token that is not an admin's. */

import { memoryQuotaSetting, quotaMbOf } from '../../model/memory-quota.ts'
import { allowHostSetting } from '../../model/network/host-access.ts'
import {
  allowedPortsSetting,
  allowsPort,
  publishedPortsOf,
} from '../../model/network/published-ports.ts'
import { functionSettings } from '../../model/settings/function-settings.ts'
import { covers, labelOf } from '../../model/settings/sections/published.ts'
import { annotationKeyOf } from '../../model/settings/setting.ts'
import { isHttpUrl } from '../../model/settings/setting-types.ts'
import type { Command } from '../../store/state/commands.ts'
import { newImagesOf } from '../../store/state/features.ts'
import type { Reads } from '../../store/state/state.ts'
import type { FnChange, Transition } from '../../store/state/transition.ts'
import { describeSteps } from './summary.ts'

const { onSuccess, onFailure } = functionSettings.queue
const bundlePrefix = 'bundle:'

/**
 * Why only an admin may make the change; undefined if others may. `allowHost` is the default for
 * new apps.
 */
export function whyAdminOnly(transition: Transition, allowHost: string): string | undefined {
  const { before, after } = transition
  const url = after?.app.syslogUrl ?? ''
  // fnd would write the app's output to any socket of the host, with its own privileges.
  if (url !== before?.app.syslogUrl && /^unix/i.test(url)) return 'a unix socket as syslog_url'
  const allowed = after?.app.annotations[allowedPortsSetting]
  if (after !== undefined && allowed !== before?.app.annotations[allowedPortsSetting])
    return 'changing the ports that an app may publish'
  const host = after?.app.annotations[allowHostSetting]
  const granted = before
    ? [before.app.annotations[allowHostSetting]]
    : [undefined, JSON.stringify(allowHost)]
  if (after !== undefined && !granted.includes(host))
    return `changing what an app may reach of the host (${allowHostSetting})`
  const port = whyPortNeedsAdmin(transition)
  if (port !== undefined) return port
  if (quotaMbOf(before?.app) === quotaMbOf(after?.app)) return undefined
  if (before === undefined) return 'setting a memory quota'
  // A deleted app could be created again without it.
  return after === undefined ? 'deleting an app that has a memory quota' : 'changing a memory quota'
}

/** An app keeps the ports that it has, and may move them between its services. */
export function whyPortNeedsAdmin({ before, after, fns }: Transition): string | undefined {
  const wanted = fns.flatMap(change => publishedPortsOf(change.after?.wanted))
  if (after === undefined || wanted.length === 0) return undefined
  const held = [...(before?.fns.values() ?? [])].flatMap(({ fn }) => publishedPortsOf(fn))
  const claimed = wanted.find(
    port =>
      !allowsPort(after.app, port.port) &&
      !held.some(
        one => one.port === port.port && one.protocol === port.protocol && covers(one, port),
      ),
  )
  if (claimed === undefined) return undefined
  const command = `fnd apps update ${after.app.name} --allow-ports ${claimed.port}`
  return `publishing port ${labelOf(claimed)}, unless an admin has run "${command}",`
}

/** Clients send back what they have read, which must not undo an admin's concurrent change. */
export function withoutAdminSettings(command: Command): Command {
  if (command.type !== 'app.update' || command.patch.annotations === undefined) return command
  const {
    [memoryQuotaSetting]: _quota,
    [allowedPortsSetting]: _ports,
    [allowHostSetting]: _host,
    ...annotations
  } = command.patch.annotations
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
