/** A node that keeps crashing comes up far enough for the operator to remove the cause. */
import { expect, test } from 'bun:test'
import { cli } from '../cluster-e2e/local-cluster.ts'
import { Fnd } from './fnd.ts'
import { enqueue, waitForResult } from './queued.ts'

const source = "export default () => 'hi'"
const env = { FND_SPARE_WORKERS: '0', FND_SAFE_MODE: '' }
const isSafe = (fnd: Fnd) => fnd.logText().includes('in safe mode')

test('after five crashes a node runs nothing of its apps, and takes changes', async () => {
  await using fnd = await Fnd.start(env)
  await fnd.deploy('cause', { source }, { settings: { 'min-instances': 1 } })
  await fnd.deploy('other', { source })
  await fnd.stop()
  for (let crash = 0; crash < 5; crash++) {
    await fnd.start()
    expect(isSafe(fnd)).toBe(false)
    await fnd.stop('SIGKILL')
  }

  await fnd.start()
  const refused = await fetch(`${fnd.url}/t/e2e/other`)
  expect([refused.status, await refused.json()]).toMatchObject([503, { code: 'safe-mode' }])
  expect((await fetch(`${fnd.url}/readyz`)).status).toBe(503)
  const queued = await enqueue(`${fnd.url}/t/e2e/other`)
  const status = await cli(fnd, 'status')
  expect(status.code).toBe(6)
  expect(JSON.stringify(status)).toContain('crashed 5 times in a row')
  expect(JSON.stringify(status)).not.toContain('cannot start')
  expect((await cli(fnd, 'fns', 'rm', 'e2e/cause')).code).toBe(0)
  expect(await fnd.currentMetric('fnd_pool_instances')).toBe(0)

  expect(await fnd.stop()).toBe(0)
  await fnd.start()
  expect(isSafe(fnd)).toBe(false)
  expect(await waitForResult(fnd, queued)).toMatchObject({ state: 'done', attempts: [{}] })
})
