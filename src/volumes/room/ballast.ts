/**
 * Decides the size of the ballast: a file that reserves disk space for the Raft log, and is shrunk
 * (released) when volumes fill the disk. Pure.
 */

import { mebibyte } from '../../base/parse/size.ts'
import { freeBytesFor } from '../../health/disk.ts'

/** The free space after a release of ballast, which is enough for queued calls. */
const freeBytesWanted = freeBytesFor.calls + 32 * mebibyte
/** Enough to release ballast twice, with room for what the node itself writes in between. */
export const ballastBytesMax = 2 * freeBytesWanted + 32 * mebibyte
/** Enough to release ballast once. */
export const ballastBytesMin = freeBytesWanted

export interface BallastFacts {
  readonly freeBytes: number
  readonly ballastBytes: number
  readonly lacksInodes: boolean
}

export function wantedBallastBytes({ freeBytes, ballastBytes }: BallastFacts): number {
  const mibs = Math.floor((freeBytes + ballastBytes - freeBytesWanted) / mebibyte)
  return Math.min(ballastBytesMax, Math.max(0, mibs * mebibyte))
}

export function mustRelease({ freeBytes, ballastBytes }: BallastFacts): boolean {
  return ballastBytes > 0 && freeBytes < freeBytesFor.calls
}

/** Why nothing may write. A writer needs a ballast that can make up for another full disk. */
export function whyExhausted(facts: BallastFacts): string | undefined {
  if (facts.lacksInodes) return "its node's disk has too many files"
  if (facts.ballastBytes >= ballastBytesMin && !mustRelease(facts)) return undefined
  return wantedBallastBytes(facts) < ballastBytesMin ? "its node's disk is full" : undefined
}
