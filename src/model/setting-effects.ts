/** Finds settings that have no effect, given a function's code and its other settings. Pure. */

import {
  allSettings,
  annotationKeyOf,
  functionSettings,
  readSettings,
  type Setting,
  type SettingRow,
} from './function-settings.ts'
import type { Annotations } from './objects.ts'
import { policyOf } from './retry-policy.ts'

/** `directory` is a program that was deployed with its directory. */
export type CodeKind = 'image' | 'function' | 'directory' | 'service'

export interface FnFacts {
  readonly kind: CodeKind
  readonly annotations: Annotations
  /** The process types of a web service. */
  readonly processTypes: readonly string[]
}

/** Returns why the setting has no effect, or a false value if it has one. */
type Rule = (facts: FnFacts) => string | false | undefined

const instanceOf = ({ annotations }: FnFacts) =>
  readSettings(functionSettings.instance, annotations)

const always: Rule = () => false
const forImages: Rule = ({ kind }) => kind !== 'image' && 'it applies only to images'
const forServices: Rule = ({ kind }) => kind !== 'service' && 'it applies only to web services'
const forAsync: Rule = ({ annotations }) =>
  !readSettings(functionSettings.queue, annotations).isAsync && 'it needs async'
const forRetries: Rule = ({ annotations }) =>
  policyOf(annotations).attempts === 1 && 'with attempts 1 there are no retries'

/** A new setting does not compile until it is listed here. */
const rules: Readonly<Record<SettingRow['name'], Rule>> = {
  memory: always,
  timeout: always,
  'idle-timeout': always,
  concurrency: facts => {
    const { format = 'http-stream', concurrency } = instanceOf(facts)
    // A deploy stores a script in the format `default` as `http-stream`.
    const isAdapted = format === 'default' && facts.kind !== 'image'
    const isIgnored = format !== 'http-stream' && !isAdapted && concurrency !== 1
    return isIgnored && `the format ${format} carries one call at a time`
  },
  'min-instances': always,
  'always-on': always,
  'max-instances': always,
  cpus: always,
  'stop-timeout': always,
  sticky: always,
  network: always,
  format: facts =>
    /^(http|json|cloudevent)$/.test(`${instanceOf(facts).format}`) && forImages(facts),
  dialect: always,
  pull: forImages,
  'pause-after-ms': facts =>
    forImages(facts) || (instanceOf(facts).isSticky && 'sticky containers are not paused'),
  digest: forImages,
  private: always,
  'rate-limit': always,
  'rate-limit-by': ({ annotations }) =>
    !readSettings(functionSettings.access, annotations).rateLimit && 'it needs rate-limit',
  runtime: forServices,
  'health-path': forServices,
  'start-timeout': forServices,
  disk: ({ kind }) =>
    kind !== 'service' &&
    kind !== 'directory' &&
    'it applies only to web services, and to programs that are deployed with their directory',
  processes: facts => {
    const { counts = [] } = readSettings(functionSettings.processes, facts.annotations)
    const [type] =
      [...counts].find(([one, count]) => count > 0 && !facts.processTypes.includes(one)) ?? []
    return forServices(facts) || (type && `the Procfile has no type ${type}`)
  },
  'release-timeout': forServices,
  async: always,
  'async-methods': forAsync,
  'async-status': forAsync,
  attempts: always,
  'retry-delay': facts => {
    const { retryDelayMs, retryDelayMsMax } = policyOf(facts.annotations)
    return forRetries(facts) || (retryDelayMs > retryDelayMsMax && 'max-retry-delay is shorter')
  },
  'max-retry-delay': forRetries,
  'max-running': always,
  'max-rate': always,
  paused: always,
  'max-waiting': always,
  'async-timeout': always,
  'keep-results': always,
  'keep-failed': always,
  'on-success': always,
  'on-failure': always,
  route: always,
  headers: always,
  'jwt-key': always,
  'tmpfs-size': forImages,
  // Every route of IronFunctions has it, whatever its format.
  'max-concurrency': always,
}

export function ineffectiveSettings(facts: FnFacts): { setting: Setting; reason: string }[] {
  return allSettings.flatMap(setting => {
    if (facts.annotations[annotationKeyOf(setting)] === undefined) return []
    const reason = rules[setting.name as SettingRow['name']](facts)
    return reason ? [{ setting, reason }] : []
  })
}
