/** Pruning and takeovers that meet a second failure. */
import { expect, test } from 'bun:test'
import { findOwner } from '../../src/offsite/bucket/ownership.ts'
import { surveyBucket } from '../../src/offsite/bucket/survey.ts'
import { BucketTasks } from '../../src/offsite/tasks.ts'
import { claim, objectNamesOf, openBucket, restore, save } from './memory-bucket.ts'

/** The first of 13 points has expired. The pruning is up to the test. */
async function openWithExpiredPoint() {
  const { bucket, repository } = await openBucket()
  const names: string[] = []
  for (let at = 0; at < 13; at++)
    names.push((await save(repository, [`${at}`], { prunes: false })).name)
  const tasks = new BucketTasks(repository)
  await tasks.survey({ points: [], damaged: [] })
  return { bucket, repository, tasks, expired: names[0] ?? '', newest: names[12] ?? '' }
}

test.each(['damaged', 'missing'])('a locked point that reads as %s keeps its objects', async as => {
  const { bucket, repository } = await openBucket()
  bucket.lockSteps = 10
  await save(repository, ['old'])
  // The lock of the object ends, and a new point uses it.
  bucket.step = 10
  const { name } = await save(repository, ['old'])
  for (let at = 0; at < 11; at++) await save(repository, [`${at}`])
  const get = bucket.get.bind(bucket)
  const unreadable = as === 'damaged' ? new Uint8Array(3) : undefined
  bucket.get = async wanted => (wanted === name ? unreadable : get(wanted))
  expect((await save(repository, ['newest'])).lockedPoints).toBe(1)
  bucket.get = get
  await restore(repository, name)
})

test('a cluster that loses the prefix after its survey deletes nothing', async () => {
  const { repository, tasks, expired } = await openWithExpiredPoint()
  await claim(repository, 'other')
  await expect(tasks.prune('cluster')).rejects.toThrow('has taken over')
  await restore(repository, expired)
})

test('a deletion that fails is reported, and does not pass for a lock', async () => {
  const { bucket, repository, tasks, expired } = await openWithExpiredPoint()
  bucket.writesLeft = 0
  await expect(tasks.prune('cluster')).rejects.toMatchObject({ code: 'offsite-failed' })
  await restore(repository, expired)
})

test('nothing is pruned if the newest point has damage that the list does not show', async () => {
  const { repository, newest } = await openWithExpiredPoint()
  const damaged = await objectNamesOf(repository, newest)
  const survey = await surveyBucket(repository, { points: [], damaged })
  expect([survey.expiredPoints, survey.unusedObjects]).toEqual([[], []])
})

test('a point that the list leaves out keeps its objects', async () => {
  const { bucket, repository, tasks, newest: hidden } = await openWithExpiredPoint()
  await save(repository, ['later'])
  const list = bucket.list.bind(bucket)
  bucket.list = async folder => new Map([...(await list(folder))].filter(([one]) => one !== hidden))
  await tasks.survey({ points: [hidden], damaged: [] })
  await tasks.prune('cluster')
  await restore(repository, hidden)
})

test('a takeover protects a point that it cannot read, and the unknown ones before', async () => {
  const { bucket, repository } = await openBucket()
  for (const index of [1, 2]) await save(repository, [`${index}`], { index })
  const { name } = await save(repository, ['3'], { index: 3 })
  bucket.objects.set(name, new Uint8Array(3))
  await claim(repository, 'second', { originId: 'cluster', originIndex: 1 })
  expect(await findOwner(repository)).toMatchObject({ protects: [2, 3] })
})
