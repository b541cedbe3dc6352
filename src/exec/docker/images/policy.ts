/** Decides when an image is pulled, and which images are removed first. Pure. */
import { FndError } from '../../../base/errors.ts'
import type { FnSpec } from '../../driver.ts'
import type { ImageRecord } from './records.ts'

export interface PullFacts {
  readonly policy: FnSpec['pull']
  readonly isPresent: boolean
  /** The app may use the image that is present. */
  readonly isAllowed: boolean
  /** The reference has a digest, so it always means the same image. */
  readonly isImmutable: boolean
  /** The image was pulled a moment ago. */
  readonly isFresh: boolean
}

export type PullDecision = 'use' | 'pull' | 'missing' | 'forbidden'

/**
 * Pulling an image that is present is how an app proves its access: the daemon authenticates to the
 * registry with the app's credentials, and downloads no layer that it already has.
 */
export function decide(facts: PullFacts): PullDecision {
  const { policy, isPresent, isAllowed, isImmutable, isFresh } = facts
  if (isPresent && isAllowed && (policy !== 'always' || isImmutable || isFresh)) return 'use'
  if (policy !== 'never') return 'pull'
  return isPresent ? 'forbidden' : 'missing'
}

export function pullPolicyError(decision: 'missing' | 'forbidden', image: string): FndError {
  return decision === 'missing'
    ? new FndError('image-not-found', {
        detail: `'${image}': it is not in the daemon, and fnd.io/pull is never`,
      })
    : new FndError('image-denied', {
        detail:
          `'${image}': it was pulled with credentials that this app does not have, ` +
          'and fnd.io/pull is never',
      })
}

export function foreignImageError(image: string): FndError {
  const advice = 'deploy its source here too, or share it through a registry'
  const detail = `'${image}': it runs only in the function that it was deployed to; ${advice}`
  return new FndError('image-denied', { detail })
}

export interface GcLimits {
  readonly bytesMax: number
  readonly graceMs: number
  readonly nowMs: number
  readonly isKept: (id: string, record: ImageRecord) => boolean
}

/** The images that may be removed, least recently used first. */
export function removableImages(
  images: Iterable<readonly [string, ImageRecord]>,
  limits: GcLimits,
): readonly string[] {
  return [...images]
    .filter(([id, record]) => {
      const isPastGrace = record.usedMs <= limits.nowMs - limits.graceMs
      return record.names.length > 0 && isPastGrace && !limits.isKept(id, record)
    })
    .sort(([, a], [, b]) => a.usedMs - b.usedMs)
    .map(([id]) => id)
}
