/** Decides which parts the page of a function has. Pure. */
import type { RunningFn } from '../../wire/functions.ts'

export function hasVolume({ annotations }: Pick<RunningFn, 'annotations'>): boolean {
  return (annotations?.['fnd.io/volumes'] ?? annotations?.['fnd.io/volume-layout']) !== undefined
}

/**
 * Only a running instance shows whether a service with private ports also serves HTTP. Without one,
 * a trigger stands for that.
 */
export function takesCalls(
  fn: Pick<RunningFn, 'tcp' | 'serves_http' | 'annotations'>,
  hasTrigger: boolean,
): boolean {
  if (fn.annotations?.['fnd.io/run-once'] === true) return false
  const hasPrivatePorts =
    fn.tcp !== undefined ||
    fn.annotations?.['fnd.io/any-port'] === true ||
    fn.annotations?.['fnd.io/publish'] !== undefined
  return !hasPrivatePorts || (fn.serves_http ?? hasTrigger)
}
