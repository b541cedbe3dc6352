/** Code deployed through one node runs on all nodes, even if that node is lost. */

import { expect, test } from 'bun:test'
import { existsSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { clusterTimeoutMs, LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import type { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { callOf, source } from './recover-setup.ts'

const bundlesOf = (node: Fnd) => join(node.dataDir, 'bundles')
const holds = (node: Fnd, image: string) =>
  existsSync(join(bundlesOf(node), image.slice('bundle:'.length)))

async function waitForFunction(node: Fnd, fnId: string): Promise<void> {
  const sees = async () => (await node.request('GET', `/v2/fns/${fnId}`)).ok
  await until(sees, 'the function is known', clusterTimeoutMs)
}

test('a deploy survives the immediate loss of the node that received it', async () => {
  await using cluster = await LocalCluster.start(3)
  const [first, second, third] = [cluster.node(0), cluster.node(1), cluster.node(2)]
  const image = await first.upload(source('kept'))
  expect([second, third].filter(node => holds(node, image)).length).toBeGreaterThan(0)
  const deployed = await first.create('kept', image)
  await first.stop('SIGKILL')
  for (const node of [second, third]) {
    await waitForFunction(node, deployed.id)
    expect(await callOf(node, deployed.id)).toBe('200 kept')
  }
})

test('a node that lost its bundles fetches them again', async () => {
  await using cluster = await LocalCluster.start(3)
  const [first, second] = [cluster.node(0), cluster.node(1)]
  const deployed = await first.deploy('lost', source('found'))
  await waitForFunction(second, deployed.id)
  await second.stop()
  rmSync(bundlesOf(second), { recursive: true })
  await second.start()
  await waitForFunction(second, deployed.id)
  const calls = Array.from({ length: 20 }, () => callOf(second, deployed.id))
  expect(new Set(await Promise.all(calls))).toEqual(new Set(['200 found']))
  const names = readdirSync(bundlesOf(second)).filter(name => name.endsWith('.tar'))
  expect(names).toHaveLength(1)
  expect(await second.currentMetric('fnd_bundles_fetched_total')).toBe(1)
})

test('without a majority a deploy is refused, and calls still work', async () => {
  await using cluster = await LocalCluster.start(3)
  const [first, second, third] = [cluster.node(0), cluster.node(1), cluster.node(2)]
  const deployed = await first.deploy('calm', source('calm'))
  await waitForFunction(third, deployed.id)
  await first.stop('SIGKILL')
  await second.stop('SIGKILL')
  await expect(third.upload(source('refused'))).rejects.toThrow(
    /upload: 503 .*1 of 3 voters have it and 2 are needed/,
  )
  expect(await callOf(third, deployed.id)).toBe('200 calm')
})
