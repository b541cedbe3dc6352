/**
 * The table of function settings. Flags, YAML fields, validation, the instance spec, the retry
 * policy and docs/reference/function-settings.md derive from it. Pure.
 *
 * To add a setting, add a row to its section in sections/, and run `npm run docs`.
 */

import { access, responses, route } from './sections/http.ts'
import { instance, limits } from './sections/instance.ts'
import { networks } from './sections/networks.ts'
import { processes } from './sections/processes.ts'
import { published } from './sections/published.ts'
import { queue } from './sections/queue.ts'
import { replicas } from './sections/replicas.ts'
import { service } from './sections/service.ts'
import { volume } from './sections/volume.ts'
import {
  annotationKeyOf,
  type FnFacts,
  type Reason,
  type Section,
  type Setting,
} from './setting.ts'

export const functionSettings = {
  limits,
  instance,
  access,
  responses,
  service,
  volume,
  replicas,
  networks,
  published,
  processes,
  queue,
  route,
}

type Sections = typeof functionSettings

/** The union of all rows, from which the types of flags and YAML fields derive. */
export type SettingRow = { [S in keyof Sections]: Sections[S][keyof Sections[S]] }[keyof Sections]

export const allSettings: readonly Setting[] = Object.values(functionSettings).flatMap(
  (section: Section) => Object.values(section),
)

/** The settings that have a flag and a YAML field. */
export const flagSettings = allSettings.filter(setting => !setting.isAnnotationOnly)

/** Whether the API has the setting as a field of the function rather than as an annotation. */
export function isApiField(setting: Setting): boolean {
  return Object.values<Setting>(limits).includes(setting)
}

export function ineffectiveSettings(facts: FnFacts): { setting: Setting; reason: string }[] {
  return allSettings.flatMap(setting => {
    if (facts.annotations[annotationKeyOf(setting)] === undefined) return []
    const reason = needsInstances(setting, facts) || setting.ignoredWhen?.(facts)
    return reason ? [{ setting, reason }] : []
  })
}

function needsInstances(setting: Setting, { kind }: FnFacts): Reason {
  const isOfInstances = Object.values<Setting>({ ...instance, ...volume }).includes(setting)
  // `sticky` also applies to a static site, because its cookie keeps a visitor on one version.
  if (!isOfInstances || setting === instance.isSticky) return false
  return kind === 'static' && 'a static site has no instances'
}
