/**
 * Calls through three nodes while these are lost, worked on and restarted: a short run of what
 * `npm run chaos -- --calls` and `--rolling` do for long.
 */
import { expect, test } from 'bun:test'
import { seed } from '../watch/seed.ts'
import { crossed } from './calls/body.ts'
import { rollingRestart } from './calls/rolling.ts'
import { runCallRounds, startCluster } from './calls/rounds.ts'
import { describe as told, type Verdict } from './calls/verdict.ts'
import { LocalCluster } from './local-cluster.ts'

/** Low: other tests use the same cores. */
const rate = 60

const names = [
  ...['killed', 'cut off', 'paused', 'slow network', 'drained, undrained'],
  ...['restarted', 'removed by another, joined anew'],
]

function expectNoFault(verdict: Verdict): void {
  console.log(told(verdict))
  expect([...verdict.faults.keys()]).toEqual([])
  expect(verdict.causes.get('answered')).toBeGreaterThan(rate)
}

test('no call to a living node fails while another is lost or worked on', async () => {
  await using cluster = await startCluster(3, seed)
  const say = (line: string): void => console.log(line)
  expectNoFault(await runCallRounds(cluster, { rounds: names.length, seed, rate, names, say }))
}, 300_000)

test('a rolling restart fails no call, and none waits for a cold start', async () => {
  await using cluster = await startCluster(3, seed)
  const verdict = await rollingRestart(cluster, rate)
  expectNoFault(verdict)
  expect(verdict.coldStarts - verdict.scaleOuts).toBe(0)
}, 300_000)

test('300 MB go through two nodes, to a function and back, with 128 MB for each', async () => {
  await using cluster = await LocalCluster.start(3, { FND_SPARE_WORKERS: '0' })
  const bytes = 300 * 2 ** 20
  const { highest, instances, ...result } = await crossed(cluster, bytes)
  console.log(`MB resident at most: ${highest.map(most => Math.round(most / 2 ** 20))}`)
  expect({ status: result.status, isWhole: result.bytes >= bytes }).toEqual({
    ...{ status: 200, isWhole: true },
  })
  expect(instances.at(-1)).toBe(0)
  expect(Math.max(...highest)).toBeLessThan(128 * 2 ** 20)
}, 300_000)
