/**
 * Calls through three nodes during failures, maintenance and restarts. This is a short version of
 * `npm run chaos -- --calls` and `--rolling`.
 */
import { expect, test } from 'bun:test'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { seed } from '../../seed.ts'
import { sendThroughCluster } from './calls/body.ts'
import { rollingRestart } from './calls/rolling.ts'
import { runCallRounds, startCluster } from './calls/rounds.ts'
import { describe as told, type Verdict } from './calls/verdict.ts'

/** The rate is low because other tests use the same cores. */
const rate = 60

/** The seed chooses four of these. */
const names = [
  ...['killed', 'cut off', 'paused', 'slow network', 'drained, undrained'],
  ...['restarted', 'removed by another, joined anew'],
]

function expectNoViolation(verdict: Verdict): void {
  console.log(told(verdict))
  expect([...verdict.violations.keys()]).toEqual([])
  expect(verdict.causes.get('answered')).toBeGreaterThan(rate)
}

test('no call to a healthy node fails while another is lost or in maintenance', async () => {
  await using cluster = await startCluster(3, seed)
  const log = (line: string): void => console.log(line)
  expectNoViolation(await runCallRounds(cluster, { rounds: 4, seed, rate, names, log }))
}, 300_000)

test('a rolling restart fails no call, and none waits for a cold start', async () => {
  await using cluster = await startCluster(3, seed)
  const verdict = await rollingRestart(cluster, rate)
  expectNoViolation(verdict)
  expect(verdict.coldStarts - verdict.scaleOuts).toBe(0)
}, 300_000)

test('300 MB pass through two nodes and a function, and no node grows by 30 MB', async () => {
  await using cluster = await LocalCluster.start(3)
  const bytes = 300 * 2 ** 20
  const { growth, instances, ...result } = await sendThroughCluster(cluster, bytes)
  console.log(`growth in MB: ${growth.map(most => Math.round(most / 2 ** 20))}`)
  expect({ status: result.status, isWhole: result.bytes >= bytes }).toEqual({
    status: 200,
    isWhole: true,
  })
  expect(instances.at(-1)).toBe(0)
  expect(Math.max(...growth)).toBeLessThan(bytes / 10)
}, 300_000)
