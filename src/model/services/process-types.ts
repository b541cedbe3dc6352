/** The process types of a web service that fnd keeps running, and how many of each. */

import type { ServiceManifest } from '../manifests/service.ts'
import type { Annotations } from '../objects.ts'
import { functionSettings } from '../settings/function-settings.ts'
import { readSettings } from '../settings/setting.ts'
import { isKeptRunning, type ProcessCounts } from '../settings/setting-types.ts'
import { isOneOffType } from './state.ts'

/** The counts that the function's setting names, which may include types that it lacks. */
export function givenCountsOf(annotations: Annotations): ProcessCounts {
  return readSettings(functionSettings.processes, annotations).counts ?? new Map()
}

export function processCountsOf(
  manifest: ServiceManifest,
  annotations: Annotations,
): ProcessCounts {
  const given = givenCountsOf(annotations)
  const types = Object.keys(manifest.processes).filter(isKeptRunning)
  return new Map(types.map(type => [type, given.get(type) ?? 1]))
}

/** The workers that a rollout waits for. */
export function workerNamesOf(counts: ProcessCounts): string[] {
  return [...counts]
    .filter(([type]) => !isOneOffType(type))
    .flatMap(([type, length]) => Array.from({ length }, (_, at) => `${type}.${at + 1}`))
}
