/** Tests calls whose callers leave, with real instances. `handler-life.test.ts` has all forms. */
import { afterAll, expect, test } from 'bun:test'
import type { FnSpec } from '../../src/exec/driver.ts'
import type { InstanceEvent } from '../../src/exec/observers.ts'
import { Collector, specOf } from '../contract/driver.ts'
import { until } from '../until.ts'
import { runnerOf } from './plain-runner.ts'
import { TestDataDir } from './process/process-driver.ts'
import { starterOf } from './start/plain-starter.ts'

const testDir = new TestDataDir()
afterAll(() => testDir.remove())

const work = `const work = async ms => {
  console.log('begun')
  await Bun.sleep(ms)
  console.log('done')
}
`

/** Retires the function once its caller has left, and returns what happens until its exit. */
async function abandon(name: string, code: string, overrides: Partial<FnSpec> = {}) {
  const output = new Collector()
  await using driver = await testDir.open({ output, env: { FND_SPARE_WORKERS: '0' } })
  const events: InstanceEvent[] = []
  const runner = runnerOf(starterOf(driver), event => void events.push(event))
  const spec = specOf(testDir.bundle(name, 'main.js', { 'main.js': work + code }), overrides)
  runner.pool.define(spec)
  const caller = new AbortController()
  const result = new Promise(resolve => {
    runner.call(spec, {
      headers: '',
      body: null,
      length: undefined,
      caller,
      onResponse: (_, { status }) => resolve(status),
      onFailure: (_, error) => resolve(error.code),
    })
  })
  const printed = () => output.of(events[0]?.instanceId ?? '', 'stdout')
  await until(() => printed().includes('begun'), 'the handler has begun')
  caller.abort()
  await result
  runner.pool.retire(spec.key)
  await until(() => events.some(({ kind }) => kind === 'gone'), 'the instance has exited')
  await runner.drain(0)
  return { isDone: printed().includes('done'), events }
}

test.each([
  ['lambda', 'export const handler = async event => work(700)'],
  ['callback', 'export const handler = (event, _, callback) => void (callback(), work(700))'],
  [
    'fdk',
    `Bun.serve({
      unix: process.env.FN_LISTENER.slice('unix:'.length),
      fetch: async () => new Response(await work(700)),
    })`,
  ],
])('a replaced instance finishes the work of a handler (%s)', async (name, code) => {
  expect((await abandon(name, code)).isDone).toBe(true)
})

test('the timeout ends a handler that has no caller, and is reported for its call', async () => {
  const code = 'export const handler = async event => work(600_000)'
  const { isDone, events } = await abandon('endless', code, { timeoutMs: 1500 })
  expect(isDone).toBe(false)
  const reason = 'has exceeded its timeout'
  expect(events).toContainEqual(expect.objectContaining({ kind: 'call-stopped', reason }))
})
