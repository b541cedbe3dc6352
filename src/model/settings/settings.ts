/**
 * Validates and reads the `fnd.io/*` annotations of apps, functions and triggers. Settings are
 * annotations so that Fn's tools preserve them. Those of functions are defined in
 * function-settings.ts.
 */

import { createHash, timingSafeEqual } from 'node:crypto'
import { floor } from '../floor.ts'
import { memoryQuotaSetting, memoryQuotaType } from '../memory-quota.ts'
import {
  allowFromSetting,
  appNames,
  isolatedSetting,
  serviceNamesMarker,
} from '../network/app-network.ts'
import { allowHostSetting, allowHostSince, hostTargets } from '../network/host-access.ts'
import { allowedPortsSetting, portRanges, publishSetting } from '../network/published-ports.ts'
import type { Annotations } from '../objects.ts'
import {
  defaultHostSetting,
  type Host,
  hostAddress,
  hostAddresses,
  hostSetting,
  hostsOf,
  redirectWwwSetting,
  shareHostSetting,
} from '../routing/hosts.ts'
import { methodsSetting } from '../routing/methods.ts'
import { declaredSchedulesKey, declaredTriggersKey } from '../schedules/declared.ts'
import { isScheduleKey, scheduleError } from '../schedules/schedule.ts'
import { snapshotTimesError } from '../schedules/snapshot-times.ts'
import { allSettings, functionSettings, isApiField } from './function-settings.ts'
import { formats as formatNames } from './sections/instance.ts'
import { annotationKeyOf, readSettings, type Setting, type SettingValues } from './setting.ts'
import { boolean, type Check } from './setting-types.ts'

export type { RouteHeaders } from './setting-types.ts'

const { access, instance, responses, route, service, volume } = functionSettings

export const settingPrefix = 'fnd.io/'
export const stickySetting = annotationKeyOf(instance.isSticky)
export const privateSetting = annotationKeyOf(access.isPrivate)
export const rateLimitSetting = annotationKeyOf(access.rateLimit)
export const rateLimitBySetting = annotationKeyOf(access.rateLimitBy)
export const compressSetting = annotationKeyOf(responses.isCompressed)
export const keepPrefixSetting = annotationKeyOf(responses.keepsPrefix)
export const spaSetting = annotationKeyOf(responses.isSpa)
export const invokeKeySetting = 'fnd.io/invoke-key'
/** Marks an app while `fnd restore --app` replaces it. */
export const restoringSetting = 'fnd.io/restoring'
/** Pins a function to the image that it was deployed with, even if the tag moves. */
export const digestSetting = annotationKeyOf(instance.digest)
/** Replaces an invoke key in responses. Writing it back leaves the key unchanged. */
export const hiddenValue = '***'

const invokeKeyLengthMin = 16

/** The instance settings that a function has set. `specOf` applies the defaults. */
export type FnSettings = SettingValues<typeof instance>

export interface TriggerSettings {
  /** If absent, all methods are accepted. */
  readonly methods?: readonly string[]
  readonly hosts: readonly Host[]
}

export type ServiceSettings = SettingValues<typeof functionSettings.service>

export type Dialect = NonNullable<FnSettings['dialect']>

/** The fields of an API v1 route that a function of API v2 lacks. */
export type RouteSettings = SettingValues<typeof route>

export const dialectSetting = annotationKeyOf(instance.dialect)
export const routeSetting = annotationKeyOf(route.path)
export const jwtKeySetting = annotationKeyOf(route.jwtKey)
/** The names of the secrets that the last deploy of a function has brought, with commas. */
export const deployedSecretsKey = 'fnd-deploy/secrets'
/**
 * The annotations that may exceed the usual limit of 512 bytes, because they are lists or could be
 * longer in an API v1 route.
 */
export const longSettings = [
  ...[route.path, route.jwtKey, route.headers, service.commands].map(annotationKeyOf),
  ...[service.args, service.entrypointArgs, service.healthCommand].map(annotationKeyOf),
  ...[service.aliases, service.dependsOn, service.ignoresHealthOf].map(annotationKeyOf),
  ...[service.secretFiles, service.tmpfs, volume.namedMounts].map(annotationKeyOf),
  ...[service.imageVolumes, service.fileModes, volume.layout, volume.mountOptions].map(
    annotationKeyOf,
  ),
  ...[service.ulimits, service.unsetVariables, volume.subfolders].map(annotationKeyOf),
  ...[service.tmpfsOptions, service.droppedCapabilities].map(annotationKeyOf),
  annotationKeyOf(functionSettings.networks.networks),
  hostSetting,
  allowFromSetting,
  publishSetting,
  allowedPortsSetting,
  allowHostSetting,
  deployedSecretsKey,
  declaredSchedulesKey,
  declaredTriggersKey,
]
export const formats = formatNames

/** A backup has only the hash of an invoke key, so the restore of an app sets the hash. */
const isKeyHash = (value: unknown): boolean => /^[0-9a-f]{64}$/.test(Object(value).sha256)

const invokeKey: Check = value =>
  isKeyHash(value) || (typeof value === 'string' && value.length >= invokeKeyLengthMin)
    ? undefined
    : `must be a string of at least ${invokeKeyLengthMin} characters`

export const methodList: Check = value =>
  Array.isArray(value) && value.length > 0 && value.every(one => /^[A-Z]{1,20}$/.test(String(one)))
    ? undefined
    : 'must be a list of methods, as ["GET", "POST"]'

function checkOf(setting: Setting): Check {
  return setting === volume.snapshotEvery ? snapshotTimesError : setting.type.check
}

export type ObjectKind = 'app' | 'fn' | 'trigger'

interface Rule extends Pick<Setting, 'since' | 'valuesSince'> {
  readonly check: Check
}

/** `values` and `help` are for the reference page. */
type DescribedRules = Readonly<Record<string, Rule & Record<'values' | 'help', string>>>

export const appRules: DescribedRules = {
  [invokeKeySetting]: {
    check: invokeKey,
    values: 'a string of at least 16 characters, or its hash as `{"sha256": "<hex>"}`',
    help: "Every call to the app's functions needs this key.",
  },
  [restoringSetting]: {
    check: boolean.check,
    values: '`true`',
    help: 'Set while [`fnd restore --app`](../topics/backups.md#restoring-one-app) is unfinished. `fnd start` refuses such an app.',
  },
  [dialectSetting]: {
    check: instance.dialect.type.check,
    values: instance.dialect.type.range,
    help: 'Follow Fn or IronFunctions where they differ.',
  },
  [memoryQuotaSetting]: {
    check: memoryQuotaType.check,
    values: memoryQuotaType.range,
    help: 'Its [memory quota](../topics/resources.md#memory-quotas) on each node.',
  },
  [isolatedSetting]: {
    check: boolean.check,
    values: boolean.range,
    help: 'Its private ports are [closed to other apps](../topics/databases.md#who-can-connect). A new app has it, unless its request says `false`.',
  },
  [allowFromSetting]: {
    check: appNames,
    values: 'a list of up to 100 app names',
    help: 'The processes and containers of these apps can connect to its private ports.',
  },
  [allowedPortsSetting]: {
    check: portRanges.check,
    values: portRanges.range,
    help: 'The ports that a token without the role admin may [publish](../topics/published-ports.md#who-may-publish).',
  },
  [allowHostSetting]: {
    since: allowHostSince,
    check: hostTargets.check,
    values: hostTargets.range,
    help: 'What it may [reach of the host](../topics/isolation.md#reaching-the-host). Only an admin may change it.',
  },
  // The marker needs a rule, because a client of 0.9.0 writes it when it restores an app.
  [serviceNamesMarker]: {
    check: boolean.check,
    values: 'set by fnd during an upgrade, and never shown',
    help: 'Only nodes of the previous release read it.',
  },
}

export const triggerRules: DescribedRules = {
  [methodsSetting]: {
    check: methodList,
    values: 'a list such as `["GET", "POST"]`',
    help: 'The methods that it accepts; all by default. Triggers with no method in common may have the same source.',
  },
  [hostSetting]: {
    check: hostAddresses,
    values: '`shop.example`, `*.shop.example`, `shop.example/api/*`, or a list of these',
    help: "Additional [host names](../topics/routing.md#host-names). One of fnd's own names gives 409 `trigger-host-reserved`.",
  },
  [defaultHostSetting]: {
    check: hostAddress,
    values: 'set by a deploy',
    help: 'The default host name of a web service. `fnd.io/host` overrides it.',
  },
  [redirectWwwSetting]: {
    check: boolean.check,
    values: boolean.range,
    help: "Redirect each host's counterpart with or without `www.` to it.",
  },
  [shareHostSetting]: {
    check: boolean.check,
    values: boolean.range,
    help: 'The host may belong to another app. Without it, that gives 409 `trigger-host-exists`.',
  },
}

const rules: Readonly<Record<ObjectKind, ReadonlyMap<string, Rule>>> = {
  app: new Map(Object.entries(appRules)),
  fn: new Map(
    allSettings
      .filter(setting => !isApiField(setting))
      .map(setting => [annotationKeyOf(setting), { ...setting, check: checkOf(setting) }]),
  ),
  trigger: new Map(Object.entries(triggerRules)),
}

/** Keys omit `fnd.io/`. `name=value` stands for a value that was added after its setting. */
export const settingVersions: Readonly<Record<ObjectKind, Readonly<Record<string, number>>>> = {
  app: versionsOf('app'),
  fn: { ...versionsOf('fn'), 'schedule.': floor.commandVersion },
  trigger: versionsOf('trigger'),
}

function versionsOf(kind: ObjectKind): Record<string, number> {
  const versions: Record<string, number> = {}
  for (const [key, { since = floor.commandVersion, valuesSince = {} }] of rules[kind]) {
    const name = key.slice(settingPrefix.length)
    versions[name] = since
    for (const [value, later] of Object.entries(valuesSince)) versions[`${name}="${value}"`] = later
  }
  return versions
}

/** Returns why an annotation is invalid, or undefined. `text` is its value as JSON. */
export function settingError(kind: ObjectKind, key: string, text: string): string | undefined {
  if (!key.startsWith(settingPrefix)) return undefined
  if (kind === 'fn' && isScheduleKey(key)) return scheduleError(key, JSON.parse(text))
  const check = rules[kind].get(key)?.check
  if (check === undefined) {
    const known = [...rules[kind].keys()].filter(one => one !== serviceNamesMarker).join(', ')
    return `is not a setting of this kind of object (known: ${known === '' ? 'none' : known})`
  }
  return check(JSON.parse(text))
}

/** Returns why a function's settings contradict each other, or undefined. */
export function settingsConflict(annotations: Annotations): string | undefined {
  const { instancesMin = 0, instancesMax = Infinity } = fnSettings(annotations)
  return instancesMin > instancesMax
    ? `fnd.io/min-instances (${instancesMin}) is above fnd.io/max-instances (${instancesMax})`
    : undefined
}

export function deployedSecretsOf(fn: { readonly annotations: Annotations } | undefined): string[] {
  const text = fn?.annotations[deployedSecretsKey]
  return text === undefined ? [] : String(JSON.parse(text)).split(',')
}

export function fnSettings(annotations: Annotations): FnSettings {
  return readSettings(instance, annotations)
}

/** Caches `isOfferedAsTask`, which every queued call reads. */
const offeredAsTask = new WeakMap<Annotations, boolean>()

/** A worker outside fnd can only run a container that reads the payload from stdin. */
export function isOfferedAsTask(annotations: Annotations): boolean {
  const known = offeredAsTask.get(annotations)
  if (known !== undefined) return known
  const { dialect, format } = fnSettings(annotations)
  const isOffered = dialect === 'iron' && format === 'default'
  offeredAsTask.set(annotations, isOffered)
  return isOffered
}

export function stopTimeoutMsOf({ stopTimeoutS }: Pick<FnSettings, 'stopTimeoutS'>): number {
  return (stopTimeoutS ?? instance.stopTimeoutS.default) * 1000
}

/** Caches `routeSettings`, which every call reads. */
const parsedRoutes = new WeakMap<Annotations, RouteSettings>()

export function routeSettings(annotations: Annotations): RouteSettings {
  const known = parsedRoutes.get(annotations)
  if (known !== undefined) return known
  const settings = readSettings(route, annotations)
  parsedRoutes.set(annotations, settings)
  return settings
}

export function triggerSettings(annotations: Annotations): TriggerSettings {
  const methods = annotations[methodsSetting]
  return {
    ...(methods === undefined ? {} : { methods: JSON.parse(methods) as string[] }),
    hosts: hostsOf(annotations),
  }
}

function digest(key: string): Buffer {
  return createHash('sha256').update(key).digest()
}

/** Only the SHA-256 of an invoke key is stored, so that a copy of the state reveals no key. */
export function storedInvokeKey(key: string | { readonly sha256: string }): string {
  const hash = typeof key === 'string' ? digest(key).toString('hex') : key.sha256
  return JSON.stringify(`sha256:${hash}`)
}

/** Returns the SHA-256 of the app's invoke key in hexadecimal, or undefined if it has no key. */
export function invokeKeyHashOf(appAnnotations: Annotations): string | undefined {
  return appAnnotations[invokeKeySetting]?.slice('"sha256:'.length, -1)
}

export function isPrivate(fnAnnotations: Annotations): boolean {
  return fnAnnotations[privateSetting] === 'true'
}

/** Whether every call of the function needs a token, a JWT or the invoke key of its app. */
export function requiresCredential(ofApp: Annotations, ofFn: Annotations): boolean {
  return isPrivate(ofFn) || jwtKeySetting in ofFn || requiresInvokeKey(ofApp)
}

export function requiresInvokeKey(appAnnotations: Annotations): boolean {
  return Object.hasOwn(appAnnotations, invokeKeySetting)
}

/** Whether `presented` is the app's invoke key. False if the app has none. */
export function isInvokeKeyValid(appAnnotations: Annotations, presented: string): boolean {
  const expected = Buffer.from(invokeKeyHashOf(appAnnotations) ?? '', 'hex')
  return expected.length === 32 && timingSafeEqual(expected, digest(presented))
}

/** The annotation that records which file a function was deployed from, outside a project. */
export const sourceKey = 'fnd-deploy/source'
