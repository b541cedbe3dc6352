/** Compares the kept points with the objects in the bucket, and finds what they do not need. */
import type { OffsiteReport, PointSummary } from '../../model/offsite.ts'
import {
  manualFolder,
  type PointName,
  parseManualMarks,
  parseObject,
  parsePoints,
} from './names.ts'
import { mapAhead, objectsOf, type Point, type Repository } from './repository.ts'
import { type MarkedPoint, objectsToDelete, pointsToKeep } from './retention.ts'

export type Inventory = Pick<OffsiteReport, 'points' | 'damaged' | 'storedBytes'>

export interface Survey {
  readonly inventory: Inventory
  /** The sizes of the objects that kept points use, by name. */
  readonly used: ReadonlyMap<string, number>
  /** Oldest first. */
  readonly expiredPoints: readonly PointName[]
  /** The numbers of the manual marks whose points are expired or gone. */
  readonly expiredMarks: readonly number[]
  readonly unusedObjects: readonly string[]
}

export interface Expectations {
  /** These points are read even if the store does not list them. */
  readonly points: readonly string[]
  /** A list does not show that these objects have changed. */
  readonly damaged: readonly string[]
}

const nothingToPrune = { expiredPoints: [], expiredMarks: [], unusedObjects: [] }
/** This bounds the report. */
const appsNamedMax = 10

export async function surveyBucket(
  repository: Repository,
  expected: Expectations,
): Promise<Survey> {
  const listed = await repository.listPoints()
  const stored = await repository.bucket.list('objects/')
  const marks = parseManualMarks((await repository.bucket.list(manualFolder)).keys())
  const claim = await repository.readOwner()
  // Without the owner, nobody knows which points are protected.
  const owner = typeof claim === 'string' ? { protects: listed.map(({ number }) => number) } : claim
  const all = parsePoints([...listed.map(({ name }) => name), ...expected.points]).map(one => ({
    ...one,
    isManual: marks.includes(one.number),
    isProtected: owner.protects?.includes(one.number) === true,
  }))
  const kept = pointsToKeep(all)
  for (const name of expected.damaged) if (stored.has(name)) stored.set(name, 0)
  const { inventory, used } = await takeInventory(repository, kept, stored)

  const newest = kept.at(-1)
  const isNewestIntact = inventory.points.some(one => one.name === newest?.name && !one.isDamaged)
  if (newest === undefined || !isNewestIntact) return { inventory, used, ...nothingToPrune }
  const isKept = (point: PointName) => kept.some(({ name }) => name === point.name)
  // Nobody knows what an unreadable point needs, and it may become readable again.
  const isUseKnown = inventory.points.length === kept.length
  return {
    inventory,
    used,
    expiredPoints: listed.filter(point => !isKept(point)),
    expiredMarks: marks.filter(
      mark => mark < newest.number && !kept.some(({ number }) => number === mark),
    ),
    unusedObjects: isUseKnown ? objectsToDelete(stored.keys(), used, newest.number) : [],
  }
}

async function takeInventory(
  repository: Repository,
  kept: readonly MarkedPoint[],
  stored: ReadonlyMap<string, number>,
): Promise<Pick<Survey, 'inventory' | 'used'>> {
  const used = new Map<string, number>()
  const damaged = new Set<string>()
  const points: PointSummary[] = []
  const reads = mapAhead(kept, async one => [one, await repository.readPoint(one.name)] as const)
  for await (const [marked, point] of reads) {
    if (typeof point === 'string') {
      damaged.add(marked.name)
      continue
    }
    let addedBytes = 0
    let isDamaged = false
    for (const { name, bytes } of objectsOf(point)) {
      if (!used.has(name) && parseObject(name)?.number === marked.number) addedBytes += bytes
      used.set(name, bytes)
      if (stored.get(name) === bytes) continue
      damaged.add(name)
      isDamaged = true
    }
    points.push({ ...summaryOf(marked, point), addedBytes, isDamaged })
  }
  const storedBytes = used.values().reduce((sum, bytes) => sum + bytes, 0)
  return { inventory: { points, damaged: [...damaged], storedBytes }, used }
}

function summaryOf(marked: MarkedPoint, { head }: Point) {
  const { name, createdMs, isComplete, isManual, isProtected } = marked
  const incompleteApps = Object.keys(head.gapsByApp ?? {}).slice(0, appsNamedMax)
  return {
    name,
    createdMs,
    bytes: head.files.reduce((sum, file) => sum + file.bytes, 0),
    ...(isManual && { isManual }),
    ...(isProtected && { isProtected }),
    ...(!isComplete && { incompleteApps }),
  }
}
