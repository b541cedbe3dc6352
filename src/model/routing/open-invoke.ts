/** Decides whether anyone may call a function by its id, as in Fn. Pure. */

import type { Fn } from '../objects.ts'

export const openInvokeSetting = 'fnd.io/open-invoke'
export const openInvokeSince = 13

/** An older cluster cannot store the setting, so its functions get what the migration will give. */
export function hasOpenInvoke(fn: Fn, clusterVersion: number): boolean {
  return clusterVersion < openInvokeSince
    ? looksCreatedByFn(fn)
    : fn.annotations[openInvokeSetting] === 'true'
}

/**
 * Whether a function has no trace of a deploy by fnd, which uploads a bundle or pins an image, and
 * is no route of API v1. A migration uses this, so it must not change.
 */
export function looksCreatedByFn({ image, annotations }: Fn): boolean {
  const isTrace = (key: string) =>
    /^(?:fnd-deploy\/|fnd\.io\/(?:digest|layers|commands|route)$)/.test(key)
  return !image.startsWith('bundle:') && !Object.keys(annotations).some(isTrace)
}
