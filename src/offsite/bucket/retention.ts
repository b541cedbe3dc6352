/** Decides which points and objects are kept, and which point a time means. Pure. */
import { type PointName, parseObject } from './names.ts'

export interface MarkedPoint extends PointName {
  /** `fnd offsite run` made it, or found that it had the present state. */
  readonly isManual: boolean
  /** The point has data that the cluster did not start from, and no operator has released it. */
  readonly isProtected: boolean
}

const hourMs = 3_600_000
const dayMs = 24 * hourMs
const firstMondayMs = 4 * dayMs
/** Scheduled and manual points are counted apart. */
const latestMax = 12
const periods = [
  { ms: hourMs, count: 24 },
  { ms: dayMs, count: 7 },
  { ms: 7 * dayMs, count: 5 },
]

/**
 * The point that was current at that time. It goes by the time and not by the number, because a
 * point that a wrong clock has dated back would otherwise stand for every time since.
 */
export function pointAt<T extends PointName>(all: readonly T[], atMs: number): T | undefined {
  const earlier = all.filter(({ createdMs }) => createdMs <= atMs)
  return earlier.toSorted((a, b) => a.createdMs - b.createdMs).at(-1)
}

/** `all` is sorted by number. */
export function pointsToKeep<T extends MarkedPoint>(all: readonly T[]): T[] {
  const wanted = new Set([
    ...all.filter(({ isManual }) => isManual).slice(-latestMax),
    ...all.filter(({ isManual }) => !isManual).slice(-latestMax),
    ...periods.flatMap(({ ms, count }) => pointsAtBoundaries(all, ms, count)),
  ])
  // An app's volume matches its Redis and its queue for the last time in this one.
  const lastComplete = all.findLast(({ isComplete }) => isComplete)
  return all.filter(point => wanted.has(point) || point.isProtected || point === lastComplete)
}

/**
 * The last point of a period is current at its end, and at the end of each period without a point
 * after it. Only periods with a point count, so neither idle time nor a wrong clock expires them.
 */
function pointsAtBoundaries<T extends PointName>(
  all: readonly T[],
  ms: number,
  count: number,
): T[] {
  const groups = Map.groupBy(all, ({ createdMs }) => Math.ceil((createdMs - firstMondayMs) / ms))
  const lasts = new Set(groups.values().map(group => pointAt(group, Infinity)))
  // `count` whole periods have one more boundary, and the present period has not ended.
  return all.filter(point => lasts.has(point)).slice(-(count + 2))
}

/** No later point can use these: see decision 0036. Returns the oldest first. */
export function objectsToDelete(
  stored: Iterable<string>,
  used: Pick<ReadonlySet<string>, 'has'>,
  newestNumber: number,
): string[] {
  const numberOf = (name: string) => parseObject(name)?.number ?? Infinity
  return [...stored]
    .filter(name => !used.has(name) && numberOf(name) < newestNumber)
    .sort((a, b) => numberOf(a) - numberOf(b))
}
