/** A service is finished when it has done its work, and `restart` lets it stay off. Pure. */
import type { Fn } from '../objects.ts'

/** The annotation that says when the service finished, in milliseconds since 1970. */
export const finishedMarker = 'fnd-deploy/finished-at'

export function isFinished(fn: Pick<Fn, 'annotations'> | undefined): boolean {
  return fn?.annotations[finishedMarker] !== undefined
}

export function finishedMsOf(fn: Pick<Fn, 'annotations'>): number | undefined {
  return isFinished(fn) ? Number(fn.annotations[finishedMarker]) || 0 : undefined
}
