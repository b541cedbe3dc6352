/** A rolling upgrade from this version of fnd to the next, while the cluster serves. */

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { commandVersion } from '../../../src/store/state/codec.ts'
import { clusterTimeoutMs, LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import type { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'

const dir = mkdtempSync(join(tmpdir(), 'fnd-next-'))
const next = join(dir, 'fnd')
const root = join(import.meta.dir, '../../..')

beforeAll(() => {
  const flags = ['--command-version', String(commandVersion + 1), '--outfile', next]
  const built = Bun.spawnSync([process.execPath, join(root, 'build.ts'), ...flags])
  if (built.exitCode !== 0) throw new Error(built.stderr.toString())
})

afterAll(() => rmSync(dir, { recursive: true, force: true }))

const source = 'export default () => "answer"'

/** Asserts that each node accepts changes and sees those of the others. */
async function expectClusterWorks({ nodes }: LocalCluster, when: string): Promise<void> {
  for (const [at, node] of nodes.entries()) {
    const deployed = await node.deploy(`f${at}`, { source }, { app: `${when}-${at}` })
    for (const other of nodes) {
      const exists = async () => (await other.request('GET', `/v2/fns/${deployed.id}`)).ok
      await until(exists, 'a function is on every node', clusterTimeoutMs)
      const response = await fetch(`${other.url}/invoke/${deployed.id}`, { method: 'POST' })
      expect(await response.text()).toBe('answer')
    }
  }
}

const note = (node: Fnd) => node.request('POST', '/fnd/v1/cluster/note', { text: 'hello' })

/** Returns the refusal of `node`, once the nodes in `upgraded` have announced their version. */
async function refusal(node: Fnd, upgraded: readonly number[]): Promise<string> {
  const isKnown = async () => {
    const message = await refusalNow(node)
    return upgraded.every(id => !message.includes(`node ${id} `))
  }
  await until(isKnown, 'the versions of the nodes are known', clusterTimeoutMs)
  return refusalNow(node)
}

async function refusalNow(node: Fnd): Promise<string> {
  const response = await note(node)
  const { code, message } = (await response.json()) as { code: string; message: string }
  expect({ status: response.status, code }).toEqual({ status: 409, code: 'upgrade-pending' })
  return message
}

test('a cluster enables the next version once its last node is upgraded', async () => {
  await using cluster = await LocalCluster.start(3)
  const [first, second, third] = [cluster.node(0), cluster.node(1), cluster.node(2)]
  await expectClusterWorks(cluster, 'old')
  expect((await note(first)).status).toBe(404)

  await cluster.restart(2, next)
  await expectClusterWorks(cluster, 'one')
  expect(await refusal(third, [3])).toMatch(/node 1 .*node 2 /)

  // This holds even while the leader runs the next version.
  await cluster.restart(1, next)
  await cluster.restart(0)
  await expectClusterWorks(cluster, 'two')
  for (const node of [second, third]) {
    expect(await refusal(node, [2, 3])).toContain('node 1 ')
  }

  await cluster.restart(0, next)
  for (const node of cluster.nodes) {
    await until(
      async () => (await note(node)).status === 204,
      'the command is accepted',
      clusterTimeoutMs,
    )
  }
  await expectClusterWorks(cluster, 'new')
  await cluster.waitUntilConverged()

  // A downgrade is refused: the old version does not guess at what the new one wrote.
  await third.stop()
  await expect(third.start()).rejects.toThrow(/used by a newer fnd/)
}, 300_000)
