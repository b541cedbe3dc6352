/** `fnd stop` keeps a function with its data, but runs nothing of it. */

import type { Fn } from '../objects.ts'
import { functionSettings } from '../settings/function-settings.ts'
import { annotationKeyOf } from '../settings/setting.ts'

export const stoppedSetting = annotationKeyOf(functionSettings.processes.stoppedMs)

export function isStopped(fn: Pick<Fn, 'annotations'> | undefined): boolean {
  return fn?.annotations[stoppedSetting] !== undefined
}

export function stoppedMsOf(fn: Pick<Fn, 'annotations'>): number | undefined {
  return isStopped(fn) ? Number(fn.annotations[stoppedSetting]) : undefined
}
