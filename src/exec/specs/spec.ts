/** Builds the spec from which a function's instances are started. Pure. */

import { createHash } from 'node:crypto'
import type { PlacedMount } from '../../model/named-volumes/layout.ts'
import {
  hasPrivatePorts,
  impliedPortsOf,
  instanceCountOf,
  opensAnyPort,
  tcpPortsOf,
} from '../../model/network/private-ports.ts'
import { isSeparated, separationOf } from '../../model/network/separation.ts'
import type { App, Fn } from '../../model/objects.ts'
import { hasNoMemoryLimit } from '../../model/services/memory-limit.ts'
import { needsEmptyVolume } from '../../model/services/replica-groups.ts'
import { holdsState } from '../../model/services/stateful.ts'
import { functionSettings } from '../../model/settings/function-settings.ts'
import { defaultsOf, readSettings } from '../../model/settings/setting.ts'
import { type FnSettings, routeSettings } from '../../model/settings/settings.ts'
import { volumeNameOf, volumeSettings } from '../../model/volumes/volume-settings.ts'
import { identityOfSealed } from '../../store/state/kinds/secrets/sealed.ts'
import type { FnSpec, Format } from '../driver.ts'

export interface SpecSettings extends FnSettings {
  readonly routeId?: string | undefined
  readonly secrets?: FnSpec['secrets']
  readonly redis?: string | undefined
  /** How often the function was restarted by request. */
  readonly restarts?: number
  /** See `spreadCountOf`. */
  readonly spreadCount?: number | undefined
}

/** Fn has no limit; no node reaches this one. */
export const instancesMaxDefault = 10_000

/** The defaults that depend on the node or on the code, and so are not in the settings table. */
export interface SpecDefaults {
  /** From the bundle's manifest; otherwise 1, as in Fn. */
  readonly concurrency: number
  readonly pauseAfterMs: number
  readonly isService?: boolean
}

/**
 * The idle timeout of a service with private ports and no volume. Its instance is idle only on a
 * node that does not keep it, or not yet.
 */
const handOverMs = 5000

const tableDefaults = defaultsOf(functionSettings.instance)

export function specOf(app: App, fn: Fn, given: SpecSettings, defaults: SpecDefaults): FnSpec {
  const hasFixedCount = defaults.isService === true && hasPrivatePorts(fn)
  const { digest, routeId, secrets, redis, isSticky, isAlwaysOn, spreadCount, ...settings } = {
    ...tableDefaults,
    ...given,
    // A format may be left over from the time when the image was one of Fn's.
    ...(defaults.isService && { format: tableDefaults.format }),
    ...(hasFixedCount && { instancesMin: 0, instancesMax: instanceCountOf(fn) }),
    ...(given.spreadCount && { instancesMin: 0, instancesMax: given.spreadCount }),
  }
  const { format } = settings
  const { hotInstancesMax, jwtKey, headers, ...route } = routeSettings(fn.annotations)
  const routeMax = format === 'default' ? undefined : hotInstancesMax
  const { paths, mounts, subfolders } = volumeSettings(fn.annotations)
  const hasVolume = paths.length + mounts.length > 0 || needsEmptyVolume(fn.annotations)
  const spec = {
    ...settings,
    fnId: fn.id,
    fnName: fn.name,
    appId: app.id,
    appName: app.name,
    image: fn.image,
    memoryMb: fn.memoryMb,
    ...(hasNoMemoryLimit(app, fn) && { hasNoMemoryLimit: true }),
    timeoutMs: fn.timeoutS * 1000,
    idleTimeoutMs: hasFixedCount && !hasVolume ? handOverMs : fn.idleTimeoutS * 1000,
    env: environmentOf(app, fn, format),
    // The older formats can only carry one call at a time.
    concurrency: format === 'http-stream' ? (settings.concurrency ?? defaults.concurrency) : 1,
    ...(defaults.isService && { isService: true, mayOverbook: settings.concurrency === undefined }),
    instancesMax: settings.instancesMax ?? routeMax ?? instancesMaxDefault,
    route,
    service: serviceSettingsOf(fn),
    // Only a running instance can take a visitor's call.
    pauseAfterMs: isSticky ? Infinity : (settings.pauseAfterMs ?? defaults.pauseAfterMs),
    syslogUrl: app.syslogUrl,
    ...(digest === undefined ? {} : { digest }),
    ...(routeId === undefined ? {} : { routeId }),
    ...(secrets?.length ? { secrets } : {}),
    ...(redis === undefined ? {} : { redis }),
    ...(holdsState(fn) && { holdsState: true }),
    ...separationOf(fn),
  } as const
  const name = volumeNameOf({ app, fn })
  const named = mounts.map(
    one => [name, one.dir, one.target, one.isReadOnly].join() + optionsKeyOf(one),
  )
  const lasting = defaults.isService && {
    lastingKey: lastingKeyOf(spec, [...paths, ...named], given.restarts),
    definition: lastingKeyOf(spec, [...paths, ...named]),
  }
  const spread = spreadCount !== undefined && { isSpread: true }
  if (!hasVolume) return { ...spec, ...lasting, ...spread, key: keyOf(spec) }
  const volume = { name, paths, version: '', ...(mounts.length > 0 && { mounts }) }
  const key = keyOf({ ...spec, volume })
  const instancesMax = settings.instancesMax ?? Math.max(1, settings.instancesMin)
  // Containers with a volume are paused only for snapshots, and never for being idle.
  return {
    ...spec,
    ...lasting,
    key,
    instancesMax,
    pauseAfterMs: Infinity,
    volume: { ...volume, user: fn.name, version: key, ...(subfolders && { subfolders }) },
  }
}

/** Empty for a mount without options, whose key must stay what 0.7.0 has computed. */
function optionsKeyOf({ subpath = '', isSynced, ignored = [] }: PlacedMount): string {
  return isSynced ? [subpath, 'sync', ...ignored].join(':') : subpath
}

/** `any-port` and `keep-container` are left out where they do not apply. */
function serviceSettingsOf(fn: Fn): NonNullable<FnSpec['service']> {
  const all = readSettings(functionSettings.service, fn.annotations)
  const { opensAnyPort: _, keepsContainer, ...settings } = all
  if (opensAnyPort(fn))
    return { ...settings, opensAnyPort: true, ...(keepsContainer && { keepsContainer }) }
  return impliedPortsOf(fn) === undefined ? settings : { ...settings, tcpPorts: tcpPortsOf(fn) }
}

/** A new key replaces the instances, so it leaves out the limits that fnd applies from outside. */
function keyOf(spec: Omit<FnSpec, 'key' | 'volume'> & { volume?: object }): string {
  const { timeoutMs, idleTimeoutMs, instancesMin, instancesMax, pauseAfterMs, ...rest } = spec
  const { stopTimeoutS, env, service: settings = {}, ...inside } = rest
  const { restart, updateOrder, keepsContainer, ...others } = settings
  const { startTimeoutS, aliases, instanceCount, dependsOn, ignoresHealthOf, ...service } = others
  // Released versions hash `runsOnce` under the name `isOneShot`. That name and the order of the
  // fields must stay, so that an upgrade changes no key.
  const hashed = Object.entries(service).map(([name, value]) => [
    name === 'runsOnce' ? 'isOneShot' : name,
    value,
  ])
  return hashOf([{ ...inside, ...secretsOf(inside) }, Object.fromEntries(hashed), sorted(env)])
}

/** These settings came after 0.6.0, and count for `lastingKey` only where they are set. */
const laterSettings = [
  'args',
  'entrypointArgs',
  'user',
  'workingDir',
  'stopSignal',
  'hostName',
  'pidsLimit',
  'ulimits',
  'hasTerminal',
  'keepsStdinOpen',
  'unsetVariables',
  'setsPort',
  'limitsMemory',
  'tmpfs',
  'files',
  'fileModes',
  'secretFiles',
  'opensAnyPort',
  'tmpfsOptions',
  'isReadOnly',
  'droppedCapabilities',
] as const

/** Lists each field, so that a new setting does not restart every database at an upgrade. */
function lastingKeyOf(spec: Omit<FnSpec, 'key'>, paths: readonly string[], restarts = 0): string {
  const { fnId, routeId, image, digest, memoryMb, milliCpus, service, env } = spec
  const { secrets = [], redis } = secretsOf(spec)
  return hashOf([
    [fnId, routeId, restarts, image, digest, memoryMb, milliCpus, paths],
    [sorted(service?.commands ?? {}), service?.port],
    [sorted(env), secrets.map(({ name, sealed }) => [name, sealed]), redis],
    ...laterSettings.flatMap(name => (service?.[name] === undefined ? [] : [name, service[name]])),
    ...(isSeparated(spec) ? [{ networks: spec.networks, hasOutbound: spec.hasOutbound }] : []),
  ])
}

/** A rotation of the secrets key changes the ciphertexts, but not the values. */
function secretsOf({ secrets, redis }: Pick<FnSpec, 'secrets' | 'redis'>) {
  return {
    secrets: secrets?.map(one => ({ ...one, sealed: identityOfSealed(one.sealed) })),
    redis: redis && identityOfSealed(redis),
  }
}

function hashOf(value: unknown): string {
  return createHash('sha256').update(JSON.stringify(value)).digest('hex')
}

/** As in Fn, the function's config overrides the app's, and reserved names override both. */
function environmentOf(app: App, fn: Fn, format: Format): Record<string, string> {
  return {
    ...app.config,
    ...fn.config,
    FN_FORMAT: format,
    ...(format === 'http-stream' ? { FN_LISTENER: 'unix:/tmp/iofs/lsnr.sock' } : {}),
    FN_MEMORY: String(fn.memoryMb),
    FN_TYPE: fn.annotations['fnd.io/async'] === 'true' ? 'async' : 'sync',
    FN_FN_ID: fn.id,
    FN_APP_ID: app.id,
    FN_APP_NAME: app.name,
    FN_FN_NAME: fn.name,
  }
}

function sorted(record: Readonly<Record<string, string>>): [string, string][] {
  return Object.entries(record).sort(([a], [b]) => (a < b ? -1 : 1))
}
