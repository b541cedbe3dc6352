/** Whether the kernel holds a service to its `memory`. Pure. */

import { imageServiceOf } from '../images/service.ts'
import { quotaMbOf } from '../memory-quota.ts'
import type { App, Fn } from '../objects.ts'
import { functionSettings } from '../settings/function-settings.ts'
import { annotationKeyOf } from '../settings/setting.ts'

export const limitMemorySetting = annotationKeyOf(functionSettings.service.limitsMemory)

export function asksForNoMemoryLimit(fn: Fn): boolean {
  return fn.annotations[limitMemorySetting] === 'false' && imageServiceOf(fn) !== undefined
}

/** A memory quota is a sum of limits, so in an app with a quota every service keeps its limit. */
export function hasNoMemoryLimit(app: App, fn: Fn): boolean {
  return asksForNoMemoryLimit(fn) && !Number.isFinite(quotaMbOf(app))
}
