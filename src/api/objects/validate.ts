/**
 * Validates apps, functions and triggers, with Fn's messages and in Fn's order, and builds the
 * objects and patches to store. Pure: the caller supplies ids and times.
 */

import { type ErrorCode, FndError } from '../../base/errors.ts'
import { stringifyExact } from '../../base/parse/json-text.ts'
import { commandsSetting } from '../../model/images/service.ts'
import { layersSetting, sourceHashKey } from '../../model/images/stored-image.ts'
import type { AppInput, CommonInput, FnInput, TriggerInput } from '../../model/inputs.ts'
import { parseSyslogUrl } from '../../model/logs/syslog-url.ts'
import { isolatedSetting, serviceNamesMarker } from '../../model/network/app-network.ts'
import { allowHostSetting, allowHostSince } from '../../model/network/host-access.ts'
import type { Annotations, App, Config, Fn, Trigger } from '../../model/objects.ts'
import { hostSetting, shareHostSetting } from '../../model/routing/hosts.ts'
import { patternError } from '../../model/routing/patterns.ts'
import { isScheduleKey, replacingSchedule } from '../../model/schedules/schedule.ts'
import { functionSettings } from '../../model/settings/function-settings.ts'
import {
  annotationOf,
  protectionAskedBy,
  protectiveAnnotationOf,
} from '../../model/settings/protective.ts'
import {
  digestSetting,
  hiddenValue,
  invokeKeySetting,
  longSettings,
  restoringSetting,
  routeSetting,
  settingError,
  settingPrefix,
  settingsConflict,
  storedInvokeKey,
} from '../../model/settings/settings.ts'
import type { AppPatch, FnPatch, TriggerPatch } from '../../store/state/commands.ts'
import { countAnnotations } from '../../store/state/patch.ts'
import { checkHostClaim, type HostClaimDeps, hostClashMessage } from './host-claim.ts'
import { derivedKeys, parseTime } from './json.ts'

type Kind = 'app' | 'fn' | 'trigger'

/** The id and time of a new object. */
export interface Stamp {
  readonly id: string
  readonly nowMs: number
  /** The command version that every member understands. */
  readonly clusterVersion?: number
  /** The value of `FND_ALLOW_HOST`. */
  readonly allowHost?: string
}

const { limits } = functionSettings

export type FnDefaults = Readonly<Record<'memory' | 'timeout' | 'idle_timeout', number>> &
  Pick<FnInput, 'annotations'>

export const fnDefaults: FnDefaults = {
  memory: limits.memoryMb.default,
  timeout: limits.timeoutS.default,
  idle_timeout: limits.idleTimeoutS.default,
}

const nameBytesMax = 255
const annotationKeyBytesMax = 128
const annotationValueBytesMax = 512
const annotationsMax = 100
const wordName = /^[\p{L}\p{N}_-]+$/u
/** The characters that Go's url.PathEscape leaves unescaped. */
const pathName = /^[A-Za-z0-9\-_.~$&+:=@]+$/
const shapes = ['', 'GENERIC_X86', 'GENERIC_ARM', 'GENERIC_X86_ARM']

function refuseIf(condition: boolean, code: ErrorCode, field: string): void {
  if (condition) throw new FndError(code, { field })
}

/** Fn's API treats `''` as absent. */
const isUnset = (text: string | undefined): boolean => text === undefined || text === ''

const isEmptyJson = (text: string): boolean => text === '""' || text === 'null'

export function checkName(name: string, kind: Kind): void {
  const rule = kind === 'fn' ? pathName : wordName
  refuseIf(Buffer.byteLength(name) > nameBytesMax, `${kind}-name-long`, 'name')
  refuseIf(!rule.test(name), `${kind}-name-invalid`, 'name')
}

/** The annotations to store, without derived keys and the placeholder of a hidden value. */
function annotationsFrom(input: CommonInput, old: Annotations): Annotations {
  const texts: [string, string][] = []
  for (const [key, value] of Object.entries(input.annotations ?? {})) {
    if (derivedKeys.has(key)) continue
    if (key === invokeKeySetting && value === hiddenValue) continue
    const text = stringifyExact(value)
    texts.push([key, isScheduleKey(key) ? replacingSchedule(text, old[key]) : text])
  }
  return Object.fromEntries(texts)
}

function checkAnnotation(kind: Kind, key: string, text: string): void {
  const field = `annotations.${key.slice(0, annotationKeyBytesMax)}`
  // A schedule has a stricter rule for its name, and a message that states it.
  const isSchedule = kind === 'fn' && isScheduleKey(key)
  if (!isSchedule && !/^[!-~]+$/.test(key))
    throw new FndError('annotation-key-invalid', { field: 'annotations' })
  refuseIf(key.length > annotationKeyBytesMax, 'annotation-key-long', field)
  refuseIf(isEmptyJson(text), 'annotation-value-invalid', field)
  const isLong = Buffer.byteLength(text) > annotationValueBytesMax
  refuseIf(
    isLong && !longSettings.includes(key) && !isScheduleKey(key),
    'annotation-value-long',
    field,
  )
  const error = settingError(kind, key, text)
  if (error !== undefined) {
    throw new FndError('invalid-field', { field, message: `${key} ${error}` })
  }
}

function checkPrefix(key: string): void {
  const name = key.startsWith(settingPrefix) ? undefined : protectiveAnnotationOf(key)
  if (name === undefined) return
  const message = `The annotation ${key.slice(0, 128)} would protect nothing; write ${annotationOf(name)}`
  throw new FndError('invalid-field', { field: 'annotations', message })
}

/** Most requests have only these, and the search for a similar name is slow. */
const commonFields = new Set([
  ...['id', 'name', 'app_id', 'fn_id', 'image', 'config', 'annotations', 'type', 'source'],
  ...['triggers', 'secrets', 'memory', 'timeout', 'idle_timeout', 'is_app', 'detect', 'try_node'],
])

/** Unknown fields are ignored, as in Fn, unless they are meant to protect something. */
export function checkStrayFields(input: object, isKnown?: (field: string) => boolean): void {
  for (const [field, value] of Object.entries(input)) {
    if (commonFields.has(field)) continue
    const name = protectionAskedBy(
      field,
      value instanceof Object ? 'a structure' : String(value ?? ''),
    )
    if (name === undefined || name === 'exclude' || isKnown?.(field)) continue
    const message = `${field.slice(0, 64)} is not a field, and would protect nothing; set the annotation ${annotationOf(name)}`
    throw new FndError('invalid-field', { field: field.slice(0, 64), message })
  }
}

/** Replaces an invoke key by its hash. */
function hashInvokeKey(annotations: Annotations): Annotations {
  const text = annotations[invokeKeySetting]
  if (text === undefined || isEmptyJson(text)) return annotations
  return { ...annotations, [invokeKeySetting]: storedInvokeKey(JSON.parse(text)) }
}

/** Validates the result of patching `old`, and returns the patch. An empty value deletes a key. */
function validateAnnotations(
  kind: Kind,
  input: CommonInput,
  old: Annotations,
  isNew: boolean,
): Annotations {
  const patch = annotationsFrom(input, old)
  const merged = new Map(Object.entries(old))
  for (const [key, text] of Object.entries(patch)) {
    if (!isNew && isEmptyJson(text)) {
      merged.delete(key)
      continue
    }
    // Fn's tools send back what they read, and an older release may have accepted this schedule.
    if (isScheduleKey(key) && text === old[key]) continue
    if (!Object.hasOwn(old, key)) checkPrefix(key)
    checkAnnotation(kind, key, text)
    merged.set(key, text)
  }
  const count = countAnnotations([...merged.keys()])
  refuseIf(
    count > annotationsMax && count > countAnnotations(Object.keys(old)),
    'annotation-too-many',
    'annotations',
  )
  const error = kind === 'fn' ? settingsConflict(Object.fromEntries(merged)) : undefined
  if (error !== undefined)
    throw new FndError('invalid-field', { field: 'annotations', message: error })
  return hashInvokeKey(patch)
}

/** Config becomes environment variables: no NUL, and names without `=`. */
function configFrom(config: Readonly<Record<string, string>> | undefined): Config {
  const entries: [string, string][] = Object.entries(config ?? {})
  for (const [key, value] of entries) {
    const hasNul = key.includes('\0') || value.includes('\0')
    if (!hasNul && !key.includes('=')) continue
    throw new FndError('invalid-field', {
      field: 'config',
      message: hasNul
        ? 'config keys and values must not contain a NUL character'
        : 'config keys must not contain an equals sign',
    })
  }
  if (config !== undefined && entries.every(([key]) => key.isWellFormed())) return config
  return Object.fromEntries(entries.map(([key, value]) => [key.toWellFormed(), value]))
}

function emptyFrom({ empty_config: names = [] }: FnInput | AppInput): Config {
  return configFrom(Object.fromEntries(names.map(name => [name, ''])))
}

function configPatch(input: FnInput | AppInput): Pick<FnPatch, 'config' | 'emptyConfig'> {
  const emptyConfig = Object.keys(emptyFrom(input))
  return {
    ...(input.config === undefined ? {} : { config: configFrom(input.config) }),
    ...(emptyConfig.length === 0 ? {} : { emptyConfig }),
  }
}

function checkSyslogUrl(url: string): void {
  if (url === '') return
  const parsed = parseSyslogUrl(url)
  if (parsed.ok) return
  throw new FndError('app-syslog-invalid', {
    field: 'syslog_url',
    message: `invalid syslog url: ${JSON.stringify(url)} ${parsed.reason}`,
  })
}

export function newApp(input: AppInput, stamp: Stamp): App {
  checkStrayFields(input)
  const { name = '', syslog_url: syslogUrl = '', shape = '' } = input
  refuseIf(!isUnset(input.id), 'app-id-given', 'id')
  refuseIf(name === '', 'app-name-missing', 'name')
  checkName(name, 'app')
  refuseIf(!shapes.includes(shape), 'app-shape-invalid', 'shape')
  checkSyslogUrl(syslogUrl)
  return {
    id: stamp.id,
    name,
    config: { ...configFrom(input.config), ...emptyFrom(input) },
    annotations: newAppAnnotations(input, stamp),
    syslogUrl,
    shape,
    createdMs: stamp.nowMs,
    updatedMs: stamp.nowMs,
  }
}

/** The settings that a new app gets unless its request has them, if only with an empty value. */
export const defaultedSettings: readonly string[] = [isolatedSetting, allowHostSetting]

function newAppAnnotations(input: AppInput, stamp: Stamp): Annotations {
  const asked = input.annotations ?? {}
  const given = Object.entries(asked).filter(
    ([key, value]) => value !== '' || !defaultedSettings.includes(key),
  )
  const own = validateAnnotations('app', { annotations: Object.fromEntries(given) }, {}, true)
  if (restoringSetting in own) return own
  const { allowHost = '', clusterVersion = 0 } = stamp
  // Before that version, every app reaches the host, and the migration then writes so.
  const hasAllowHost = allowHost !== '' && clusterVersion >= allowHostSince
  return {
    ...(!(isolatedSetting in asked) && { [isolatedSetting]: 'true' }),
    ...(hasAllowHost &&
      !(allowHostSetting in asked) && { [allowHostSetting]: JSON.stringify(allowHost) }),
    ...own,
    // The cluster may have nodes of 0.9.0.
    ...(clusterVersion === 12 && { [serviceNamesMarker]: 'true' }),
  }
}

/** An id in the body must equal the id in the path. Fn checks this before the lookup. */
export function checkSameId(input: CommonInput, id: string, kind: Kind): void {
  refuseIf(!isUnset(input.id) && input.id !== id, `${kind}-id-mismatch`, 'id')
}

export function appPatch(input: AppInput, old: App): AppPatch {
  checkStrayFields(input)
  refuseIf(!isUnset(input.name) && input.name !== old.name, 'app-name-immutable', 'name')
  if (input.syslog_url !== undefined) checkSyslogUrl(input.syslog_url)
  return {
    ...(isUnset(input.name) ? {} : { name: old.name }),
    ...configPatch(input),
    ...(input.annotations === undefined
      ? {}
      : { annotations: validateAnnotations('app', input, old.annotations, false) }),
    ...(input.syslog_url === undefined ? {} : { syslogUrl: input.syslog_url }),
  }
}

interface FnNumbers {
  readonly memory: number
  readonly timeout: number
  readonly idleTimeout: number
  readonly isRoute: boolean
}

/** IronFunctions had no limit. */
const routeTimeoutMaxS = 86_400

function checkFnNumbers({ memory, timeout, idleTimeout, isRoute }: FnNumbers): void {
  if (isRoute && (timeout < 1 || timeout > routeTimeoutMaxS)) {
    const message = `timeout value is out of range, must be between 1 and ${routeTimeoutMaxS}`
    throw new FndError('fn-timeout-range', { field: 'timeout', message })
  }
  const { memoryMb, timeoutS, idleTimeoutS } = limits
  const isTimeoutInvalid = !isRoute && timeoutS.type.check(timeout) !== undefined
  refuseIf(isTimeoutInvalid, 'fn-timeout-range', 'timeout')
  const isIdleTimeoutInvalid = idleTimeoutS.type.check(idleTimeout) !== undefined
  refuseIf(isIdleTimeoutInvalid, 'fn-idle-timeout-range', 'idle_timeout')
  refuseIf(memoryMb.type.check(memory) !== undefined, 'fn-memory-range', 'memory')
}

/** Validates everything except the app, which the caller looks up and copies `shape` from. */
/** Fills in the annotations that the input does not name. */
export function withDefaults<I extends FnInput>(input: I, { annotations }: FnDefaults): I {
  return annotations ? { ...input, annotations: { ...annotations, ...input.annotations } } : input
}

export function newFn(input: FnInput, stamp: Stamp, defaults = fnDefaults): Fn {
  checkStrayFields(input)
  const { name = '', image = '', app_id: appId = '' } = input
  refuseIf(!isUnset(input.id), 'fn-id-given', 'id')
  refuseIf(appId === '', 'fn-app-id-missing', 'app_id')
  refuseIf(name === '', 'fn-name-missing', 'name')
  checkName(name, 'fn')
  refuseIf(image === '', 'fn-image-missing', 'image')
  // An explicit zero means the default, as on Fn.
  const memory = input.memory || defaults.memory
  const timeout = input.timeout || defaults.timeout
  const idleTimeout = input.idle_timeout || defaults.idle_timeout
  checkFnNumbers({ memory, timeout, idleTimeout, isRoute: !!input.annotations?.[routeSetting] })
  return {
    id: stamp.id,
    name,
    appId,
    image,
    memoryMb: memory,
    timeoutS: timeout,
    idleTimeoutS: idleTimeout,
    config: { ...configFrom(input.config), ...emptyFrom(input) },
    annotations: validateAnnotations('fn', withDefaults(input, defaults), {}, true),
    shape: '',
    createdMs: stamp.nowMs,
    updatedMs: stamp.nowMs,
  }
}

export function fnPatch(input: FnInput, old: Fn): FnPatch {
  checkStrayFields(input)
  checkFnNumbers({
    memory: input.memory || old.memoryMb,
    timeout: input.timeout || old.timeoutS,
    idleTimeout: input.idle_timeout || old.idleTimeoutS,
    isRoute: !!(input.annotations?.[routeSetting] ?? old.annotations[routeSetting]),
  })
  const { annotations } = withoutImageCommands(fnAnnotations(input, old), input, old)
  return {
    ...(input.image ? { image: input.image } : {}),
    ...(input.memory ? { memoryMb: input.memory } : {}),
    ...(input.timeout ? { timeoutS: input.timeout } : {}),
    ...(input.idle_timeout ? { idleTimeoutS: input.idle_timeout } : {}),
    ...configPatch(input),
    ...(annotations && { annotations }),
  }
}

/** A bundle has commands of its own, and a later image must not inherit those of an earlier one. */
function withoutImageCommands(patch: FnPatch, { image }: FnInput, old: Fn): FnPatch {
  if (!image?.startsWith('bundle:') || !(commandsSetting in old.annotations)) return patch
  return { annotations: { ...patch.annotations, [commandsSetting]: '""' } }
}

/**
 * A new image invalidates the pinned digest. Fn's tools send all annotations back when they change
 * the image, so the digest is also removed if the request repeats it unchanged. A new image or
 * digest invalidates the stored layers in the same way.
 */
function fnAnnotations(input: FnInput, old: Fn): { readonly annotations?: Annotations } {
  const patch =
    input.annotations === undefined
      ? undefined
      : validateAnnotations('fn', input, old.annotations, false)
  const isChanged = (key: string) => (patch?.[key] ?? old.annotations[key]) !== old.annotations[key]
  const isMoved = !isUnset(input.image) && input.image !== old.image
  // The hash of the former image's sources would make a later deploy keep the wrong image.
  const staleHash = input.annotations?.[sourceHashKey] === undefined ? [sourceHashKey] : []
  const removals = [digestSetting, layersSetting, ...staleHash]
    .filter(key => old.annotations[key] !== undefined && !isChanged(key))
    .map(key => [key, '""'])
  if (removals.length > 0 && (isMoved || isChanged(digestSetting))) {
    return { annotations: { ...patch, ...Object.fromEntries(removals) } }
  }
  return patch === undefined ? {} : { annotations: patch }
}

function checkSource(source: string): void {
  refuseIf(source === '', 'trigger-source-missing', 'source')
  refuseIf(!source.startsWith('/'), 'trigger-source-prefix', 'source')
  const error = patternError(source)
  if (error === undefined) return
  throw new FndError('invalid-field', { field: 'source', message: `source ${error}` })
}

const isTimeGiven = (text: string | undefined): boolean =>
  text !== undefined && parseTime(text) !== 'absent'

export function newTrigger(input: TriggerInput, stamp: Stamp): Trigger {
  checkStrayFields(input)
  const { name = '', app_id: appId = '', fn_id: fnId = '', type = '', source = '' } = input
  refuseIf(!isUnset(input.id), 'trigger-id-given', 'id')
  refuseIf(isTimeGiven(input.created_at), 'trigger-created-at-given', 'created_at')
  refuseIf(isTimeGiven(input.updated_at), 'trigger-updated-at-given', 'updated_at')
  refuseIf(appId === '', 'trigger-app-id-missing', 'app_id')
  refuseIf(name === '', 'trigger-name-missing', 'name')
  checkName(name, 'trigger')
  refuseIf(fnId === '', 'trigger-fn-id-missing', 'fn_id')
  refuseIf(type !== 'http', 'trigger-type-unsupported', 'type')
  checkSource(source)
  return {
    id: stamp.id,
    name,
    appId,
    fnId,
    type: 'http',
    source,
    annotations: validateAnnotations('trigger', input, {}, true),
    createdMs: stamp.nowMs,
    updatedMs: stamp.nowMs,
  }
}

export function triggerPatch(input: TriggerInput, old: Trigger): TriggerPatch {
  checkStrayFields(input)
  if (input.name) checkName(input.name, 'trigger')
  // Fn's tools send back what they read, and sources stored by older versions may be invalid.
  if (input.source && input.source !== old.source) checkSource(input.source)
  return {
    ...(input.name ? { name: input.name } : {}),
    ...(input.fn_id ? { fnId: input.fn_id } : {}),
    ...(input.source ? { source: input.source } : {}),
    ...(input.annotations === undefined
      ? {}
      : { annotations: triggerAnnotationsPatch(input, old) }),
  }
}

/** `share-host` was given for one host name, so it is removed when the host changes. */
function triggerAnnotationsPatch(input: TriggerInput, old: Trigger): Annotations {
  const patch = validateAnnotations('trigger', input, old.annotations, false)
  const isMoved = hostSetting in patch && patch[hostSetting] !== old.annotations[hostSetting]
  return isMoved && shareHostSetting in old.annotations
    ? { [shareHostSetting]: '""', ...patch }
    : patch
}

type Texts = Readonly<Record<string, string>>

/** Applies a patch to config or annotations; an empty value deletes its key. */
export function mergedTexts(before: Texts, after: Texts = {}): Texts {
  const isKept = ([, text]: [string, string]) => text !== '' && text !== '""' && text !== 'null'
  return Object.fromEntries(Object.entries({ ...before, ...after }).filter(isKept))
}

/** Refuses conflicts that the store misses, such as sources that differ only in parameter names. */
export function checkAddress(deps: HostClaimDeps, trigger: Trigger): void {
  const { state } = deps
  const clash = state.addressClash(trigger)
  if (clash === 'source') throw new FndError('trigger-source-exists')
  if (clash) throw new FndError('trigger-host-exists', { message: hostClashMessage(deps, clash) })
  checkHostClaim(deps, trigger)
}
