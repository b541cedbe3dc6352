/**
 * Decides which objects the leader verifies on its own. Pure. The ids of objects are spread evenly
 * between 0 and 1, and a position passes that range once a month.
 */
import type { Offsite, VerifiedShare } from '../model/offsite.ts'
import { parseObject } from './bucket/names.ts'

export interface Share {
  readonly from: number
  /** The end is above 1 where the share wraps around. */
  readonly to: number
}

const hourMs = 3_600_000
const cycleMs = 30 * 24 * hourMs
const shareMsMin = 6 * hourMs
/** No point is made during a verification, so a long outage is not made up for. */
const shareMsMax = 24 * hourMs

export function dueShare({ settings, report }: Offsite, nowMs: number): Share | undefined {
  const { atMs = settings.setMs, position = 0 } = report.verified ?? {}
  // A clock that was ahead must not put off the next share.
  const elapsedMs = Math.abs(nowMs - atMs)
  if (elapsedMs < shareMsMin || report.points.length === 0) return undefined
  return { from: position, to: position + Math.min(elapsedMs, shareMsMax) / cycleMs }
}

export function afterShare({ to }: Share, nowMs: number): VerifiedShare {
  return { atMs: Math.floor(nowMs), position: to % 1 }
}

/** A point has no id, so a hash of its name gives its position. */
export function isInShare({ from, to }: Share, name: string): boolean {
  const id = parseObject(name)?.id.slice(0, 8)
  const position = (id === undefined ? Bun.hash.crc32(name) : Number.parseInt(id, 16)) / 2 ** 32
  return (position >= from && position < to) || position + 1 < to
}
