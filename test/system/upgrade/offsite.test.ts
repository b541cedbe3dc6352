/** The bucket of release 0.5.0, after an upgrade. */
import { expect, test } from 'bun:test'
import { Fnd } from '../../e2e/fnd.ts'
import { Site, serverEnv, withLogin } from '../offsite/site.ts'
import { S3Store } from '../offsite/store.ts'
import { binaryOf, releaseOf } from './releases.ts'

test('the new release continues the series, and every point is restored', async () => {
  await using store = await S3Store.start()
  await using fnd = new Fnd(serverEnv)
  await fnd.start(await binaryOf(releaseOf('2d20a8e')))
  using site = new Site(fnd, store)
  await site.deploy()
  await site.change('bulk', 5e6)
  await site.ok(`offsite enable ${site.bucket}`, withLogin)
  await site.save()
  const saved: { time: string; summary: string }[] = []
  const save = async (): Promise<void> => {
    await site.summaryOn(site.node)
    const summary = await site.change(`step${saved.length}`)
    const { points, failure } = await site.save()
    expect(failure).toBeNull()
    saved.push({ time: points[0]?.created_at ?? '', summary })
  }
  await save()
  const firstBytes = store.uploadedBytes
  await fnd.stop()
  await fnd.start()
  await save()

  expect(store.uploadedBytes - firstBytes).toBeLessThan(1e6)
  await site.ok('offsite verify')
  for (const { time, summary } of saved) {
    await using copy = await site.restore(`--at ${time}`)
    expect(await site.summaryOn(copy)).toBe(summary)
  }
}, 600_000)
