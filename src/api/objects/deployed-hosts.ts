/** The host names that a deploy gives to a function's trigger. */

import { imageServiceOf } from '../../model/images/service.ts'
import { type BundleManifest, isWholeApp } from '../../model/manifests/manifest.ts'
import { hasPrivatePorts } from '../../model/network/private-ports.ts'
import type { Annotations, App, Fn } from '../../model/objects.ts'
import {
  appDomainsOf,
  defaultHostSetting,
  defaultHostsOf,
  type HostFields,
  hostAnnotations,
  hostSetting,
  wildcardOf,
} from '../../model/routing/hosts.ts'
import { lacksHttpPort } from '../../model/services/visitors.ts'
import { ownDomainsOf } from '../access/host-reach.ts'
import type { AdminDeps } from '../admin.ts'
import { ownHosts } from '../own-hosts.ts'
import type { EnvironmentDeps } from './environment.ts'

type Deps = Pick<AdminDeps, 'state' | 'config'> & Pick<EnvironmentDeps, 'bundles'>

type Code = Pick<Fn, 'image' | 'annotations'>

export interface DeployedTrigger {
  readonly app: App
  readonly fn: Fn
  readonly input: HostFields & { readonly source?: string | undefined }
  /** The source that the trigger will have. */
  readonly source: string
  /** The trigger's annotations before the deploy. */
  readonly old: Annotations
  /** The deploy removes the hosts that it does not mention. */
  readonly isPruned?: boolean
  /** Whether another function of the same deploy gets this name. */
  readonly isPlanned?: (name: string) => boolean
}

/** Undefined unless the function has a bundle that is on this node, or is a service. */
export function manifestOf({ bundles }: Pick<Deps, 'bundles'>, fn: Code) {
  const hash = /^bundle:(.*)/.exec(fn.image)?.[1]
  return (hash === undefined ? imageServiceOf(fn) : bundles.get(hash)?.manifest) as
    | BundleManifest
    | undefined
}

/** Undefined unless the function is a web service whose code is on this node. */
export function serviceOf(deps: Pick<Deps, 'bundles'>, fn: Code) {
  const manifest = manifestOf(deps, fn)
  return manifest?.kind === 'service' ? manifest : undefined
}

/** A service that has only other process types takes no requests, and so needs no trigger. */
export function takesRequests(deps: Pick<Deps, 'bundles'>, fn: Code): boolean {
  const service = serviceOf(deps, fn)
  return service === undefined || service.processes.web !== undefined
}

/**
 * A service with private ports gets its first trigger only on a sign that it serves HTTP too.
 * `is_app` says that it has responded there.
 */
export function needsTrigger(
  deps: Deps,
  fn: Fn,
  input: DeployedTrigger['input'] & { readonly is_app?: boolean | undefined },
): boolean {
  if (!takesRequests(deps, fn) || lacksHttpPort(fn)) return false
  if (!hasPrivatePorts(fn) || input.is_app || input.source || input.host?.length) return true
  return deps.state.triggers({ appId: fn.appId, fnId: fn.id }, { after: '', limit: 1 }).length > 0
}

/** Returns the annotations to write, as the API takes them. */
export function deployedHosts(deps: Deps, trigger: DeployedTrigger): Record<string, unknown> {
  const { fn, input, source, old, isPruned } = trigger
  const given = hostAnnotations(input)
  const host = given[hostSetting] ?? (isPruned ? '' : old[hostSetting])
  const hasOwnPath = input.source !== undefined || source.replace(/\/\*$/, '') !== `/${fn.name}`
  const defaultHost = host || hasOwnPath ? '' : defaultHostOf(deps, trigger)
  const all = Object.entries({ ...given, [defaultHostSetting]: defaultHost })
  return Object.fromEntries(all.filter(([key, value]) => value !== '' || key in old))
}

/** An exported trigger names its default host, which does not fit a copy under another name. */
export function withOwnDefaultHost<T extends { readonly annotations?: object | undefined }>(
  deps: Deps,
  { app, fn }: Pick<DeployedTrigger, 'app' | 'fn'>,
  trigger: T,
): T {
  const given = Object(trigger.annotations)[defaultHostSetting]
  if (typeof given !== 'string' || given === '') return trigger
  const host = defaultHostOf(deps, {
    app,
    fn,
    old: { [defaultHostSetting]: JSON.stringify(given) },
  })
  return { ...trigger, annotations: { ...trigger.annotations, [defaultHostSetting]: host } }
}

function defaultHostOf(
  deps: Deps,
  { app, fn, old, isPlanned }: Pick<DeployedTrigger, 'app' | 'fn' | 'old' | 'isPlanned'>,
): string {
  const { state, config } = deps
  const stored = JSON.parse(old[defaultHostSetting] ?? '""') as string
  // An earlier version may still be a service.
  if (!isWholeApp(manifestOf(deps, fn))) return stored
  const namesIn = (domains: readonly string[]) => defaultHostsOf(app.name, fn.name, domains)
  const names = namesIn(ownDomainsOf(state, app.name, config.domain))
  // A service keeps its name when an app with a similar name appears.
  const isKept =
    state.triggersAtHost(stored).some(({ fnId }) => fnId === fn.id) &&
    namesIn(appDomainsOf(app.name, config.domain, [])).includes(stored)
  if (isKept || names.includes(stored)) return stored
  const reserved = ownHosts(config, state.nodes())
  const isFree = (name: string) =>
    !reserved.has(name) &&
    !isPlanned?.(name) &&
    state.triggersAtHost(name).length === 0 &&
    state.triggersAtHost(wildcardOf(name)).every(({ appId }) => appId === app.id)
  return names.find(isFree) ?? names[0] ?? ''
}
