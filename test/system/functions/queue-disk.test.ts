/** The queue on a disk that is nearly full. */

import { expect, test } from 'bun:test'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Fnd } from '../../e2e/fnd.ts'
import { detach, enqueue, Observer, waitForResult } from '../../e2e/queued.ts'
import { until } from '../../until.ts'

test('a nearly full disk refuses new calls, but still records results', async () => {
  using observer = new Observer()
  await using fnd = new Fnd()
  await Bun.$`mkdir -p ${fnd.dataDir} && mount -t tmpfs -o size=170m,mode=711 tmpfs ${fnd.dataDir}`
  try {
    await fnd.start()
    const { url } = await observer.deploy(fnd, 'f')
    const call = await enqueue(url, { hold: true })
    await observer.waitForEvents(1, call.id)
    const filler = join(fnd.dataDir, 'filler')
    writeFileSync(filler, Buffer.alloc(60 * 2 ** 20))
    await until(async () => (await detach(url)).status === 507)
    observer.release(call.id)
    expect((await waitForResult(fnd, call)).state).toBe('done')
    rmSync(filler)
    await until(async () => (await detach(url)).status === 202)
  } finally {
    await fnd.stop()
    await Bun.$`umount -l ${fnd.dataDir}`
  }
})
