/** Compares the kept points with the objects in the bucket, and finds what they do not need. */
import type { OffsiteReport, PointSummary } from '../../model/offsite.ts'
import {
  type KnownPoint,
  KnownPointsReader,
  KnownPointsWriter,
  type PointContents,
} from './known-points.ts'
import {
  manualFolder,
  type PointName,
  parseManualMarks,
  parseObject,
  parsePoints,
} from './names.ts'
import { mapAhead, objectsOf, type Repository, type Unreadable } from './repository.ts'
import { type MarkedPoint, objectsToDelete, pointsToKeep } from './retention.ts'

export type Inventory = Pick<OffsiteReport, 'points' | 'damaged' | 'storedBytes'>

export interface Survey {
  readonly inventory: Inventory
  /** The sizes of the objects that kept points use, by name. */
  readonly used: ReadonlyMap<string, number>
  /** For the next survey. */
  readonly known: readonly KnownPoint[]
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
  /** These points are read even if an earlier survey knows them. */
  readonly rereads?: readonly string[]
}

const nothingToPrune = { expiredPoints: [], expiredMarks: [], unusedObjects: [] }
/** This bounds the report. */
const appsNamedMax = 10

export async function surveyBucket(
  repository: Repository,
  expected: Expectations,
  earlier: readonly KnownPoint[] = [],
): Promise<Survey> {
  const pointSizes = await repository.bucket.list('points/')
  const listed = parsePoints(pointSizes.keys())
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
  const reader = new KnownPointsReader(earlier)
  const contentsOf = async (name: string) =>
    (expected.rereads?.includes(name) ? undefined : reader.find(name, pointSizes.get(name))) ??
    readContents(repository, name)
  const found = await takeInventory(kept, contentsOf, new Map([...stored, ...pointSizes]))
  const { inventory, used } = found

  const newest = kept.at(-1)
  const isNewestIntact = inventory.points.some(one => one.name === newest?.name && !one.isDamaged)
  if (newest === undefined || !isNewestIntact) return { ...found, ...nothingToPrune }
  const isKept = (point: PointName) => kept.some(({ name }) => name === point.name)
  // Nobody knows what an unreadable point needs, and it may become readable again.
  const isUseKnown = inventory.points.length === kept.length
  return {
    ...found,
    expiredPoints: listed.filter(point => !isKept(point)),
    expiredMarks: marks.filter(
      mark => mark < newest.number && !kept.some(({ number }) => number === mark),
    ),
    unusedObjects: isUseKnown ? objectsToDelete(stored.keys(), used, newest.number) : [],
  }
}

async function readContents(
  repository: Repository,
  name: string,
): Promise<PointContents | Unreadable> {
  const point = await repository.readPoint(name)
  if (typeof point === 'string') return point
  return {
    bytes: point.head.files.reduce((sum, file) => sum + file.bytes, 0),
    incompleteApps: Object.keys(point.head.gapsByApp ?? {}).slice(0, appsNamedMax),
    objects: objectsOf(point),
  }
}

/** `stored` has the listed sizes of the objects and the points. */
async function takeInventory(
  kept: readonly MarkedPoint[],
  contentsOf: (name: string) => Promise<PointContents | Unreadable>,
  stored: ReadonlyMap<string, number>,
): Promise<Pick<Survey, 'inventory' | 'used' | 'known'>> {
  const used = new Map<string, number>()
  const damaged = new Set<string>()
  const points: PointSummary[] = []
  const known = new KnownPointsWriter()
  const reads = mapAhead(kept, async one => [one, await contentsOf(one.name)] as const)
  for await (const [marked, point] of reads) {
    if (typeof point === 'string') {
      damaged.add(marked.name)
      continue
    }
    known.add(marked.name, stored.get(marked.name), point)
    let addedBytes = 0
    let isDamaged = false
    for (const { name, bytes } of point.objects) {
      if (!used.has(name) && parseObject(name)?.number === marked.number) addedBytes += bytes
      used.set(name, bytes)
      if (stored.get(name) === bytes) continue
      damaged.add(name)
      isDamaged = true
    }
    points.push({ ...summaryOf(marked, point), addedBytes, isDamaged })
  }
  const storedBytes = used.values().reduce((sum, bytes) => sum + bytes, 0)
  return { inventory: { points, damaged: [...damaged], storedBytes }, used, known: known.points }
}

function summaryOf(marked: MarkedPoint, { bytes, incompleteApps }: PointContents) {
  const { name, createdMs, isComplete, isManual, isProtected } = marked
  return {
    name,
    createdMs,
    bytes,
    ...(isManual && { isManual }),
    ...(isProtected && { isProtected }),
    ...(!isComplete && { incompleteApps }),
  }
}
