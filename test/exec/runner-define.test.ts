/** Tests a change of a function that is reverted while the previous version still runs calls. */

import { afterAll, expect, test } from 'bun:test'
import { specOf } from '../contract/driver.ts'
import { until } from '../until.ts'
import { runnerOf } from './plain-runner.ts'
import { TestDataDir } from './process/process-driver.ts'
import { starterOf } from './start/plain-starter.ts'

const testDir = new TestDataDir()
afterAll(() => testDir.remove())
const image = testDir.bundle('slow', 'main.js', {
  'main.js': 'export default { fetch: async () => (await Bun.sleep(500), new Response("hi")) }',
})

test('a reverted version is used again, and keeps its instance', async () => {
  const processes = await testDir.open({
    output: { output: () => {} },
    env: { FND_SPARE_WORKERS: '0' },
  })
  let starts = 0
  const runner = runnerOf(starterOf(processes), ({ kind }) => {
    if (kind === 'starting') starts += 1
  })
  const spec = specOf(image)
  runner.pool.define(spec)
  const call = () =>
    new Promise<number | string>(resolve => {
      runner.call(spec, {
        headers: '',
        body: null,
        length: undefined,
        caller: new AbortController(),
        onResponse: (_, { status }) => resolve(status),
        onFailure: (_, { code }) => resolve(code),
      })
    })
  const first = call()
  runner.pool.retire(spec.key)
  runner.pool.define(spec)
  expect(runner.pool.stats().fns[0]).toMatchObject({ key: spec.key, isRetired: false })
  expect([await first, await call(), await call(), starts]).toEqual([200, 200, 200, 1])
  await until(() => runner.sweeper.isResting, 'an idle runner rests')
  runner.pool.keep(spec.key, { keepsOne: false })
  expect(runner.sweeper.isResting).toBe(true)
  const next = call()
  expect([runner.sweeper.isResting, await next]).toEqual([false, 200])
  await runner.drain(1000)
  await processes[Symbol.asyncDispose]()
})
