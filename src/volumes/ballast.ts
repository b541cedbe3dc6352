/** Decides how much disk space a node holds back from its volumes. Pure. */

import { freeBytesFor } from '../health/disk.ts'

const mib = 2 ** 20
export const ballastBytesMax = 256 * mib
/** What a release leaves free, which is enough for queued calls. */
const freeBytesWanted = freeBytesFor.calls + 32 * mib

export interface BallastFacts {
  readonly freeBytes: number
  readonly ballastBytes: number
}

export function wantedBallastBytes({ freeBytes, ballastBytes }: BallastFacts): number {
  const mibs = Math.floor((freeBytes + ballastBytes - freeBytesWanted) / mib)
  return Math.min(ballastBytesMax, Math.max(0, mibs * mib))
}

export function mustRelease({ freeBytes, ballastBytes }: BallastFacts): boolean {
  return ballastBytes > 0 && freeBytes < freeBytesFor.calls
}

/** Whether the log would be left without space if an app took all that is free. */
export function isExhausted(facts: BallastFacts): boolean {
  return wantedBallastBytes(facts) <= freeBytesFor.changes
}
