import { expect, test } from 'bun:test'
import { DiskWatch } from '../../../src/exec/service/disk-use.ts'

test('a disk warning ends with its process, without another measurement', async () => {
  const use = { share: 0.9, limitMb: 10, largest: undefined, stopsAtLimit: false }
  const start = () => ({ findNearlyFullDisk: () => Promise.resolve(use) })
  let process = start()
  const watch = new DiskWatch(() => [[process, { appName: 'shop', fnName: 'web' }]])
  await watch.measure()
  expect(watch.warnings()).toMatchObject([{ code: 'service-disk-full', subject: 'shop/web' }])
  process = start()
  expect(watch.warnings()).toEqual([])
})
