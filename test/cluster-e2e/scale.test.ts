/** Any node reports the autoscaling hint of the whole cluster. */

import { expect, test } from 'bun:test'
import { until } from '../until.ts'
import { clusterTimeoutMs, LocalCluster } from './local-cluster.ts'

interface Scale {
  readonly hint: string
  readonly nodes_now: number
  readonly reasons: readonly { readonly code: string }[]
  readonly items: readonly { readonly id: number }[]
  readonly missing: readonly { readonly id: number }[]
}

test('every node reports on all nodes that take calls, and names unreachable ones', async () => {
  await using cluster = await LocalCluster.start(3)
  const ids = (nodes: readonly { readonly id: number }[]) => nodes.map(({ id }) => id)
  const reports = async (at: number, items: number[], missing: number[]) => {
    const scale: Scale = await cluster.node(at).api('GET', '/fnd/v1/scale')
    const { nodes_now: there } = scale
    const found = { there, items: ids(scale.items), missing: ids(scale.missing) }
    return Bun.deepEquals(found, { there: items.length + missing.length, items, missing })
  }
  for (const at of [0, 1, 2])
    await until(() => reports(at, [1, 2, 3], []), 'all nodes are listed', clusterTimeoutMs)
  await cluster.node(0).api('POST', '/fnd/v1/nodes/3/drain')
  for (const at of [0, 1, 2])
    await until(
      () => reports(at, [1, 2], []),
      'only the remaining nodes are listed',
      clusterTimeoutMs,
    )
  await cluster.node(0).api('POST', '/fnd/v1/nodes/3/undrain')
  await cluster.node(2).stop('SIGKILL')
  for (const at of [0, 1])
    await until(() => reports(at, [1, 2], [3]), 'the unreachable node is named', clusterTimeoutMs)
  const { hint, reasons }: Scale = await cluster.node(1).api('GET', '/fnd/v1/scale')
  expect(hint).toBe('steady')
  expect(reasons.map(({ code }) => code)).toContain('missing')
}, 180_000)
