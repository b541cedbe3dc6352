import { afterAll, expect, test } from 'bun:test'
import { type ServiceDriver, Starter, type Step } from '../../../src/exec/start/starter.ts'
import { specOf } from '../../contract/driver.ts'
import { runnerOf } from '../plain-runner.ts'
import { TestDataDir } from '../process/process-driver.ts'

const testDir = new TestDataDir()
afterAll(() => testDir.remove())
const image = testDir.bundle('db', 'main.js', { 'main.js': '' })

test("a shutdown does not wait for a database's download, and cancels its start", async () => {
  const output = { output: () => {} }
  await using driver = await testDir.open({ output, env: { FND_SPARE_WORKERS: '0' } })
  const began = Promise.withResolvers<void>()
  const downloaded = Promise.withResolvers<void>()
  const download: Step = {
    isWait: true,
    async run(spec) {
      began.resolve()
      await downloaded.promise
      return spec
    },
  }
  let hasContinued = false
  const next: Step = {
    run(spec) {
      hasContinued = true
      return spec
    },
  }
  const failed = Promise.withResolvers<boolean>()
  const starter = new Starter([driver as unknown as ServiceDriver], [download, next])
  const runner = runnerOf(starter, event => {
    if (event.kind === 'start-failed') failed.resolve(event.isCancelled)
  })
  const spec = specOf(image, { isService: true, holdsState: true })
  runner.pool.define(spec)
  runner.pool.keep(spec.key, { floor: 1, keepsOne: true })
  await began.promise

  await runner.drain(1000)
  downloaded.resolve()
  expect(await failed.promise).toBe(true)
  expect(hasContinued).toBe(false)
})
