/** The queue on a disk that is nearly full. */

import { expect, test } from 'bun:test'
import { detach, enqueue, Observer, waitForResult } from '../../e2e/queued.ts'
import { until } from '../../until.ts'
import { TmpfsNode } from '../cluster/tmpfs-cluster.ts'

test('a nearly full disk refuses new calls, but still records results', async () => {
  using observer = new Observer()
  await using fnd = new TmpfsNode({})
  await fnd.start()
  const { url } = await observer.deploy(fnd, 'f')
  const call = await enqueue(url, { hold: true })
  await observer.waitForEvents(1, call.id)
  fnd.leaveFree(100)
  await until(async () => (await detach(url)).status === 507)
  observer.release(call.id)
  expect((await waitForResult(fnd, call)).state).toBe('done')
  fnd.leaveFree(2000)
  await until(async () => (await detach(url)).status === 202)
})
