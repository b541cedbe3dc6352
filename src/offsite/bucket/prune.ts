/** Deletes what a survey found to be expired, as far as the bucket's lock allows. */
import { nameManualMark, type PointName } from './names.ts'
import { mapAhead, objectsOf, type Repository } from './repository.ts'
import { objectsToDelete } from './retention.ts'
import { unlessLocked } from './s3.ts'
import type { Survey } from './survey.ts'

/**
 * The points go first, so that an interruption leaves none without its objects. Resolves with the
 * number of expired points that wait for the lock.
 */
export async function prune(repository: Repository, survey: Survey): Promise<number> {
  const { bucket } = repository
  const { expiredPoints, expiredMarks } = survey
  let deleted = 0
  for (const { name } of expiredPoints) {
    // The later points are younger, and so are locked too.
    if (!(await unlessLocked(bucket.delete(name)))) break
    deleted += 1
  }
  const firstLocked = expiredPoints[deleted]
  for (const number of expiredMarks.filter(mark => mark < (firstLocked?.number ?? Infinity)))
    await unlessLocked(bucket.delete(nameManualMark(number)))
  const unused = await withoutObjectsFrom(repository, firstLocked, survey.unusedObjects)
  for await (const isDeleted of mapAhead(unused, name => unlessLocked(bucket.delete(name)))) {
    if (!isDeleted) break
  }
  return expiredPoints.length - deleted
}

/**
 * Locked points must stay restorable. A point uses only new objects and those of its predecessor,
 * so an older object that the first locked point does not use is used by none after it.
 */
async function withoutObjectsFrom(
  repository: Repository,
  firstLocked: PointName | undefined,
  unused: readonly string[],
): Promise<readonly string[]> {
  if (firstLocked === undefined) return unused
  const point = await repository.readPoint(firstLocked.name)
  if (typeof point === 'string') return []
  const used = new Set(objectsOf(point).map(({ name }) => name))
  return objectsToDelete(unused, used, firstLocked.number)
}
