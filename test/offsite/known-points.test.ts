/** A survey reads each point once, and still finds what a fresh one finds. */
import { expect, spyOn, test } from 'bun:test'
import { BucketTasks } from '../../src/offsite/tasks.ts'
import { openBucket, save } from './memory-bucket.ts'

const expected = { points: [], damaged: [] }

async function openHistory() {
  const { bucket, repository } = await openBucket()
  const get = spyOn(bucket, 'get')
  let known: string | undefined
  /** Returns the points that were downloaded, after a comparison with a survey that knows none. */
  async function survey(rereads: string[] = []) {
    const [fresh, tasks] = [new BucketTasks(repository), new BucketTasks(repository)]
    const right = await fresh.survey(expected)
    get.mockClear()
    expect(await tasks.survey({ ...expected, rereads }, known)).toEqual(right)
    expect(new Map(tasks.usedObjects())).toEqual(new Map(fresh.usedObjects()))
    known = tasks.knownPoints()
    return [...new Set(get.mock.calls.flat())].filter(name => name.startsWith('points/'))
  }
  return { bucket, repository, survey }
}

test('only the new point is read, while objects come and go and old points expire', async () => {
  const { repository, survey } = await openHistory()
  for (let step = 0; step < 40; step++) {
    const pieces = ['same', `cycle ${step % 3}`, `own ${step}`]
    const { name } = await save(repository, pieces, { createdMs: step * 5 * 3_600_000 })
    expect(await survey()).toEqual([name])
  }
  expect((await repository.listPoints()).length).toBeLessThan(40)
})

test('a point is read again if its size changes, or a verification chooses it', async () => {
  const { bucket, repository, survey } = await openHistory()
  const names = []
  for (const piece of 'abc') names.push((await save(repository, [piece])).name)
  const [first = '', second = ''] = names
  await survey()
  bucket.objects.set(first, Buffer.from('cut'))
  expect(await survey()).toEqual([first])
  bucket.objects.get(second)?.fill(0)
  expect(await survey([second])).toEqual([first, second])
})
