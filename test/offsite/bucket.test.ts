/** The rules for points, on a bucket in memory. test/system/offsite has a real store. */
import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import type { Loss } from '../../src/backup/losses.ts'
import { ignoreOperational } from '../../src/base/errors.ts'
import { findOwner, probeBucket, releasePoints } from '../../src/offsite/bucket/ownership.ts'
import { objectsToDelete } from '../../src/offsite/bucket/retention.ts'
import { findPointBeforeLoss } from '../../src/offsite/bucket/search.ts'
import { surveyBucket } from '../../src/offsite/bucket/survey.ts'
import { BucketTasks } from '../../src/offsite/tasks.ts'
import { seeded } from '../seed.ts'
import { claim, objectNamesOf, openBucket, restore, save } from './memory-bucket.ts'

test('interrupted runs and late deletions damage no point, and leave nothing behind', async () => {
  const run = fc.record({
    pieces: fc.array(fc.nat(30).map(String), { minLength: 1, maxLength: 3 }),
    writes: fc.nat(7),
  })
  const property = fc.property(fc.array(run, { minLength: 80 }), async runs => {
    const { bucket, repository } = await openBucket()
    for (const { pieces, writes } of runs) {
      bucket.writesLeft = writes
      await save(repository, pieces).catch(ignoreOperational)
      for (const name of bucket.late) bucket.objects.delete(name)
    }
    for (const { name } of await repository.listPoints()) await restore(repository, name)
    bucket.writesLeft = Infinity
    await save(repository, ['a'])
    const { storedBytes } = await save(repository, ['a'])
    const sizes = (await bucket.list('objects/')).values()
    expect(sizes.reduce((sum, bytes) => sum + bytes)).toBe(storedBytes)
  })
  await fc.assert(property, seeded(2))
}, 60_000)

test('an object under the name of another is detected', async () => {
  const { bucket, repository } = await openBucket()
  const { name } = await save(repository, ['a', 'b'])
  const [first = '', second = ''] = (await bucket.list('objects/')).keys()
  await bucket.put(second, bucket.objects.get(first) ?? new Uint8Array())
  await expect(restore(repository, name)).rejects.toThrow(`${second} in s3://memory is damaged`)
})

test('a point that cannot be read keeps its objects, and foreign objects always stay', async () => {
  const { bucket, repository } = await openBucket()
  await bucket.put('objects/notes.txt', new Uint8Array(1))
  const { name } = await save(repository, ['a'])
  const stored = bucket.objects.get(name) ?? new Uint8Array()
  await bucket.put(name, stored.toReversed())
  expect((await save(repository, ['b'])).damaged).toEqual([name])
  await bucket.put(name, stored)
  await save(repository, ['c'])
  await restore(repository, name)
  expect(bucket.objects.has('objects/notes.txt')).toBe(true)
})

test('no point appears if the objects or the prefix are lost during the upload', async () => {
  const { bucket, repository } = await openBucket()
  const takeOver = () => claim(repository, 'other')
  await expect(
    save(repository, ['a'], { beforeFlush: () => bucket.objects.clear() }),
  ).rejects.toThrow('not kept')
  await claim(repository, 'cluster')
  await expect(save(repository, ['a'], { beforeFlush: takeOver })).rejects.toThrow('has taken over')
  expect(await repository.listPoints()).toEqual([])
})

test.each(['its object', 'the point itself'])(
  'nothing is pruned while the newest point is damaged: %s',
  async damage => {
    const { bucket, repository } = await openBucket()
    for (let at = 0; at < 12; at++) await save(repository, [`${at}`])
    const { name } = await save(repository, ['newest'], { prunes: false })
    const intact = await surveyBucket(repository, { points: [], damaged: [] })
    expect([intact.expiredPoints.length, intact.unusedObjects.length]).toEqual([1, 1])

    const [object = ''] = await objectNamesOf(repository, name)
    bucket.objects.set(damage === 'its object' ? object : name, new Uint8Array(3))
    const survey = await surveyBucket(repository, { points: [], damaged: [] })
    expect([survey.expiredPoints, survey.unusedObjects]).toEqual([[], []])
  },
)

test('the objects of the newest number stay, because a delayed writer may list them', () => {
  const names = [6, 7, 8].map(number => `objects/${'a'.repeat(32)}-${number}`)
  expect(objectsToDelete(names, new Set(), 7)).toEqual(names.slice(0, 1))
})

test('a manual point outlasts the scheduled ones, and its mark goes with it', async () => {
  const { bucket, repository } = await openBucket()
  const { name } = await save(repository, ['before'], { isManual: true })
  for (let at = 0; at < 30; at++) await save(repository, [`${at}`])
  await restore(repository, name)
  for (let at = 0; at < 12; at++) await save(repository, [`${at}`], { isManual: true })
  expect(bucket.objects.has(name)).toBe(false)
  expect((await bucket.list('manual/')).size).toBe(12)
})

test('under a lock, every point stays restorable, and pruning follows the lock', async () => {
  const { bucket, repository } = await openBucket()
  bucket.lockSteps = 20
  expect(await probeBucket(repository)).toEqual({ isLocked: true, keepsVersions: false })
  for (let at = 0; at < 60; at++) {
    bucket.step = at
    // Some objects outlive their lock while locked points still need them.
    const pieces = [`slow ${Math.floor(at / 25)}`, `medium ${Math.floor(at / 7)}`, `fast ${at}`]
    const { lockedPoints } = await save(repository, pieces)
    expect(lockedPoints).toBe(Math.min(Math.max(at - 11, 0), 8))
    for (const { name } of await repository.listPoints()) await restore(repository, name)
  }
  expect((await bucket.list('objects/')).size).toBe(20 + 4 + 2)
})

test('under a lock, the prefix changes hands, and a changed object gets a new name', async () => {
  const { bucket, repository } = await openBucket()
  bucket.lockSteps = 10
  await save(repository, ['a'])
  for (const clusterId of ['second', 'cluster', 'cluster', 'third', 'cluster']) {
    await claim(repository, clusterId)
    expect(await findOwner(repository)).toMatchObject({ clusterId })
  }
  const [name = ''] = (await bucket.list('objects/')).keys()
  bucket.objects.set(name, new Uint8Array(3))
  await restore(repository, (await save(repository, ['a'])).name)
  bucket.step = 10
  await claim(repository, 'fourth')
  expect(await findOwner(repository)).toMatchObject({ clusterId: 'fourth' })
})

test('points after the restored one stay through takeovers, until the release', async () => {
  const { repository } = await openBucket()
  const numbers = async () => (await repository.listPoints()).map(({ number }) => number)
  const saveMany = async (clusterId: string, count: number) => {
    for (let index = 1; index <= count; index++)
      await save(repository, [`${clusterId} ${index}`], { clusterId, index })
  }
  await saveMany('cluster', 5)
  await claim(repository, 'second', { originId: 'cluster', originIndex: 3 })
  await saveMany('second', 20)
  await claim(repository, 'third', { originId: 'second', originIndex: 20 })
  expect(await findOwner(repository)).toMatchObject({ replaces: ['second', 'cluster'] })
  await saveMany('third', 20)
  expect((await numbers()).slice(0, 3)).toEqual([4, 5, 34])
  for (const { name } of await repository.listPoints()) await restore(repository, name)

  await releasePoints(repository, 'third')
  const tasks = new BucketTasks(repository)
  await tasks.survey({ points: [], damaged: [] })
  await tasks.prune('third')
  expect((await numbers())[0]).toBe(34)
})

test('a cluster that takes its prefix back protects only the points of the other', async () => {
  const { repository } = await openBucket()
  for (const index of [1, 2]) await save(repository, [`${index}`], { index })
  await claim(repository, 'drill', { originId: 'cluster', originIndex: 1 })
  await save(repository, ['drill'], { clusterId: 'drill' })
  await claim(repository, 'cluster')
  expect(await findOwner(repository)).toMatchObject({ protects: [3], replaces: ['drill'] })
  await claim(repository, 'stranger')
  expect(await findOwner(repository)).toMatchObject({ protects: [1, 2, 3], replaces: [] })
})

test('protected points outlast an owner that is lost and written again', async () => {
  const { bucket, repository } = await openBucket()
  for (const index of [1, 2]) await save(repository, [`${index}`], { index })
  await claim(repository, 'second', { originId: 'cluster', originIndex: 1 })
  for (let at = 0; at < 13; at++) await save(repository, [`${at}`], { clusterId: 'second' })
  bucket.objects.delete('owner')
  const survey = await surveyBucket(repository, { points: [], damaged: [] })
  expect([survey.expiredPoints, survey.unusedObjects]).toEqual([[], []])
  await claim(repository, 'second')
  const { points } = await save(repository, ['next'], { clusterId: 'second' })
  expect(points[0]).toMatchObject({ name: expect.stringContaining('02-'), isProtected: true })
})

test('an app falls back on the last point that has it, whatever others lack', async () => {
  const { repository } = await openBucket()
  const broken = { gaps: ['a volume'], gapsByApp: { other: ['a volume'] } }
  await save(repository, ['complete'])
  const { name } = await save(repository, ['wanted'], broken)
  await save(repository, ['without'], { ...broken, missing: ['hash'] })
  const points = await repository.listPoints()
  const find = async (loss: Loss) => (await findPointBeforeLoss(repository, points, loss))?.name
  expect(await find({ kind: 'code', name: 'shop/web', hash: 'hash' })).toBe(name)
  expect(await find({ kind: 'volume', name: 'other/db', id: 'id' })).toBe(points[0]?.name)
})
