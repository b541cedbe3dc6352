/** `fnd stop` keeps a function with its data, but runs nothing of it. */

import { functionSettings } from '../function-settings.ts'
import type { Fn } from '../objects.ts'
import { annotationKeyOf } from '../setting.ts'

export const stoppedSetting = annotationKeyOf(functionSettings.processes.stoppedMs)

export function isStopped(fn: Pick<Fn, 'annotations'> | undefined): boolean {
  return fn?.annotations[stoppedSetting] !== undefined
}

export function stoppedMsOf(fn: Pick<Fn, 'annotations'>): number | undefined {
  return isStopped(fn) ? Number(fn.annotations[stoppedSetting]) : undefined
}
