import { expect, test } from 'bun:test'
import { headlineOf, stateOf } from '../../src/console/lib/problems.ts'
import type { WireRankedFn } from '../../src/wire/history.ts'
import type { WireService } from '../../src/wire/services.ts'

const failing = { problem: 'failing', errors: 500, withdrawn_errors: 0 }
const behind = { problem: 'behind' }

test.each<[string, Partial<WireRankedFn>[] | undefined, string]>([
  [
    'healthy',
    [{ ...failing, errors: 1 }],
    'healthy: The cluster is healthy, and nothing is failing',
  ],
  ['healthy', undefined, 'unknown: The nodes are up'],
  ['healthy', [behind, failing], 'calls-failing: shop/f1 is failing'],
  ['healthy', [behind, behind, behind], 'queue-behind: shop/f0 and 2 others are behind'],
  ['healthy', [{ queue_failed: 2 }], 'failed-calls: The queue holds 2 failed calls'],
  ['degraded', [], 'degraded: The cluster works, with 1 warning'],
  [
    'degraded',
    [failing, failing],
    'calls-failing: shop/f0 and shop/f1 are failing, and the cluster has 1 warning',
  ],
  ['no-quorum', [failing], 'no-quorum: The cluster has no quorum'],
])('the headline of a cluster that is %s, with %j', (health, changes, expected) => {
  const cluster = { health, warnings: health === 'healthy' ? [] : [{}] }
  const fns = changes?.map(
    (change, at) =>
      ({ function: `shop/f${at}`, calls: 1000, queue_failed: 0, ...change }) as WireRankedFn,
  )
  const { state, title } = headlineOf(cluster, fns)
  expect(`${state}: ${title}`).toBe(expected)
})

test.each(['primary-unavailable', 'queue-full'])(
  'a cluster with %s is not called healthy',
  code => {
    expect(headlineOf({ health: 'healthy', warnings: [{ code }] }, [])).toEqual({
      state: 'warning',
      title: 'The cluster works, with 1 warning',
    })
  },
)

test('the earlier errors of a service are a figure, and not its state', () => {
  const fn = { fn_id: 'a', function: 'shop/web', calls: 900, queue_failed: 0, ...failing }
  const fns = [fn as WireRankedFn]
  const services = [{ fn_id: 'a', type: 'web', state: 'up' } as WireService]
  expect([stateOf(fns, services), stateOf(fns)]).toEqual(['up', 'failing'])
  expect(headlineOf({ health: 'healthy', warnings: [] }, fns, services)).toEqual({
    state: 'healthy',
    title: 'The cluster is healthy; shop/web had 500 errors in 15 minutes',
  })
})
