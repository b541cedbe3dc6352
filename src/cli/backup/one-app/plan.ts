/** Decides what the restore of one app writes, and describes what it replaces. Pure. */

import type { SavedApp, SavedFn, SecretTimes } from '../../../backup/one-app/saved-app.ts'
import { parseExact } from '../../../base/parse/json-text.ts'
import { appNetworkOf, isolatedSetting } from '../../../model/network/app-network.ts'
import { allowedHostOf, allowHostSetting } from '../../../model/network/host-access.ts'
import { privateAddressOf, referenceTo, tcpPortsOf } from '../../../model/network/private-ports.ts'
import { describePublished, publishSetting } from '../../../model/network/published-ports.ts'
import type { Annotations, App, Config, Fn, Trigger } from '../../../model/objects.ts'
import {
  defaultHostSetting,
  hostSetting,
  hostsOf,
  redirectWwwSetting,
  shareHostSetting,
  wildcardOf,
} from '../../../model/routing/hosts.ts'
import { methodsOverlap } from '../../../model/routing/methods.ts'
import { stoppedSetting } from '../../../model/services/stopped.ts'
import {
  invokeKeyHashOf,
  invokeKeySetting,
  privateSetting,
  restoringSetting,
} from '../../../model/settings/settings.ts'
import { membersOf, mountsVolume } from '../../../model/volumes/volume-settings.ts'
import type { WireApp, WireFn, WireTrigger } from '../../../wire/objects.ts'
import { stageKey } from '../../project/stage-rule.ts'

/** What the cluster has under the name that the app gets. */
export interface PresentApp {
  readonly app: WireApp | undefined
  readonly fns: readonly WireFn[]
  readonly triggers: readonly WireTrigger[]
  readonly secretTimes: SecretTimes
  /** When each registry's login was set, by its host. */
  readonly loginTimes: ReadonlyMap<string, number>
  /** Such as `12 Redis keys`. */
  readonly keys: string | undefined
  /** As `app/function`. A volume outlasts its app. */
  readonly volumes: readonly string[]
}

type Values = Record<string, unknown>

const hostKeys = [hostSetting, defaultHostSetting, redirectWwwSetting, shareHostSetting]
const destinationKeys = ['fnd.io/on-success', 'fnd.io/on-failure']

/** A copy must not take the original's traffic, or send its results to the original. */
export function copyOf(saved: SavedApp, name: string, present: PresentApp): SavedApp {
  const original = `"${saved.app.name}/`
  const copyFn = (one: SavedFn): SavedFn => {
    const annotations = { ...one.fn.annotations }
    for (const key of destinationKeys) {
      const text = annotations[key]
      if (text?.startsWith(original)) annotations[key] = `"${name}/${text.slice(original.length)}`
    }
    const { id: fnId, annotations: own } = present.fns.find(fn => fn.name === one.fn.name) ?? {}
    // A published port belongs to one service, so a copy has only those that it was given.
    if (own?.[publishSetting] === undefined) delete annotations[publishSetting]
    else annotations[publishSetting] = JSON.stringify(own[publishSetting])
    const triggers = one.triggers.map(trigger => {
      const kept = present.triggers.find(it => it.fn_id === fnId && it.name === trigger.name)
      return withHostsOf(kept, trigger)
    })
    return { ...one, fn: { ...one.fn, id: '', annotations }, triggers }
  }
  // The copy is meant for another stage than the original.
  const { [stageKey]: _, ...annotations } = saved.app.annotations
  return { ...saved, app: { ...saved.app, name, annotations }, fns: saved.fns.map(copyFn) }
}

/** A staging copy that is refreshed keeps the host names that it was given. */
function withHostsOf(own: WireTrigger | undefined, trigger: Trigger): Trigger {
  const annotations = { ...trigger.annotations }
  for (const key of hostKeys) {
    const value = own?.annotations?.[key]
    if (value === undefined) delete annotations[key]
    else annotations[key] = JSON.stringify(value)
  }
  return { ...trigger, annotations }
}

/**
 * Returns a host of the wanted triggers that another app's triggers have. That is the same address,
 * or a name that neither of the two shares and that the app no longer uses.
 */
export function findTakenHost(
  wanted: readonly Annotations[],
  own: readonly Annotations[],
  others: readonly Annotations[],
): string | undefined {
  const ownNames = new Set(own.flatMap(hostsOf).map(({ name }) => name))
  for (const trigger of wanted) {
    for (const other of others) {
      const isShared = [trigger, other].some(one => one[shareHostSetting] === 'true')
      const taken = hostsOf(other).find(its =>
        hostsOf(trigger).some(({ name, path }) =>
          its.name === name && its.path === path && methodsOverlap(trigger, other)
            ? true
            : !isShared && !ownNames.has(name) && [name, wildcardOf(name)].includes(its.name),
        ),
      )
      if (taken !== undefined) return taken.name + taken.path
    }
  }
  return undefined
}

/** The address of a private port follows from the app's id, which a new app does not get. */
export function findOldAddresses(saved: SavedApp, present: PresentApp): string[] {
  const { app, fns } = saved
  if (present.app?.id === app.id) return []
  const variables = [
    { owner: app.name, values: { ...app.config, ...saved.secrets } },
    ...fns.map(({ fn, secrets }) => ({
      owner: `${app.name}/${fn.name}`,
      values: { ...fn.config, ...secrets },
    })),
  ].flatMap(({ owner, values }) =>
    Object.entries(values).map(([name, value]) => ({ owner, name, value })),
  )
  const ports = fns.flatMap(({ fn }) => tcpPortsOf(fn).map(port => ({ fnName: fn.name, port })))
  return ports.flatMap(port => {
    const { host } = privateAddressOf(app.id, port)
    return variables
      .filter(({ value }) => value.includes(host))
      .map(
        ({ owner, name }) =>
          `${name} of ${owner} has the address of the original's ${port.fnName}, and the restored one gets another; replace it with ${referenceTo(port)}`,
      )
  })
}

/** Only a function that mounts a volume makes the cluster create it. */
export function mountedVolumes({ app, fns, volumes }: SavedApp): SavedApp['volumes'] {
  const routes = fns.map(({ fn }) => ({ app, fn }))
  return volumes.filter(({ fnName }) => membersOf(`${app.name}/${fnName}`, routes).length > 0)
}

/** As `app/function`. */
export function replacedVolumes(saved: SavedApp, present: PresentApp): string[] {
  const names = mountedVolumes(saved).map(({ fnName }) => `${saved.app.name}/${fnName}`)
  return names.filter(name => present.volumes.includes(name))
}

export function surplusFns(saved: SavedApp, present: PresentApp): WireFn[] {
  return present.fns.filter(({ name }) => !saved.fns.some(({ fn }) => fn.name === name))
}

/** Empty if nothing is replaced. */
export function describeLosses(saved: SavedApp, present: PresentApp): string[] {
  const { name } = saved.app
  const surplus = surplusFns(saved, present)
  const lines: string[] = []
  if (present.app) lines.push(`replaces the config, secrets and routes of ${name}`)
  if (present.app?.annotations?.[isolatedSetting] === true && !appNetworkOf(saved.app).isIsolated)
    lines.push(`opens the private ports of ${name} to other apps, because it was not isolated then`)
  const host = allowedHostOf(saved.app).join()
  if (present.app && host !== (present.app.annotations?.[allowHostSetting] ?? ''))
    lines.push(`sets --allow-host of ${name} to "${host}", as it is in the backup`)
  for (const fn of present.fns) {
    lines.push(
      surplus.includes(fn)
        ? `deletes ${name}/${fn.name} and its queued calls, because the backup lacks it`
        : `replaces ${name}/${fn.name}`,
    )
  }
  for (const { fn } of saved.fns) {
    const now = present.fns.find(one => one.name === fn.name)
    if (now?.annotations?.[privateSetting] === true && fn.annotations[privateSetting] !== 'true')
      lines.push(`makes ${name}/${fn.name} public, because it is not private in the backup`)
    const known = describePublished(now?.annotations)
    const opened = describePublished(valuesOf(fn.annotations)).filter(one => !known.includes(one))
    if (opened.length > 0 && present.app)
      lines.push(`publishes ${opened.join(', ')} of ${name}/${fn.name}`)
  }
  const mounted = saved.fns
    .filter(({ fn }) => mountsVolume(fn.annotations))
    .map(({ fn }) => fn.name)
  for (const fn of present.fns) {
    if (mountsVolume(fn.annotations) && !mounted.includes(fn.name))
      lines.push(`stops mounting the volume ${name}/${fn.name}, whose files are kept`)
  }
  if (present.keys)
    lines.push(`deletes ${present.keys}; to save them, run: fnd redis export ${name} ${name}.resp`)
  for (const volume of replacedVolumes(saved, present))
    lines.push(`replaces all files of the volume ${volume}, after a snapshot of them`)
  return lines
}

export function appUpdate(app: App, present: WireApp): Values {
  const annotations: Values = { ...valuesOf(app.annotations), [restoringSetting]: true }
  const sha256 = invokeKeyHashOf(app.annotations)
  // An update that repeats the hidden value keeps the present key, which may replace a leaked one.
  const presentKey = present.annotations?.[invokeKeySetting]
  if (presentKey !== undefined) annotations[invokeKeySetting] = presentKey
  else if (sha256 !== undefined) annotations[invokeKeySetting] = { sha256 }
  return { syslog_url: app.syslogUrl, ...replacing(app.config, annotations, present) }
}

/** The function is written as stopped. */
export function fnUpdate(fn: Fn, present: WireFn | undefined, nowMs: number): Values {
  const annotations = { [stoppedSetting]: nowMs, ...valuesOf(fn.annotations) }
  return {
    image: fn.image,
    memory: fn.memoryMb,
    timeout: fn.timeoutS,
    idle_timeout: fn.idleTimeoutS,
    ...replacing(fn.config, annotations, present),
  }
}

export function valuesOf(annotations: Annotations): Values {
  return Object.fromEntries(
    Object.entries(annotations).map(([key, text]) => [key, parseExact(text)]),
  )
}

/** An update merges these maps, and removes the keys that it gives as `''`. */
function replacing(config: Config, annotations: Values, present?: WireApp | WireFn): Values {
  const removing = (map: object = {}) => Object.fromEntries(Object.keys(map).map(key => [key, '']))
  return {
    config: { ...removing(present?.config), ...config },
    empty_config: Object.keys(config).filter(key => config[key] === ''),
    annotations: { ...removing(present?.annotations), ...annotations },
  }
}
