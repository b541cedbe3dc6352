/** Sends a large body through one node to a function on another node, and back. */

import type { LocalCluster } from '../../../cluster-e2e/local-cluster.ts'
import { rssBytes } from '../../../e2e/fnd.ts'
import { echo, type TransferResult } from '../../../e2e/transfer.ts'
import { until } from '../../../until.ts'

const source = 'export default { fetch: request => new Response(request.body) }'

export interface TransferStats extends TransferResult {
  /** The number of instances on each node, in node order. The calls go to the last node. */
  readonly instances: readonly number[]
  /** The peak RSS of each node, in bytes. */
  readonly peakRss: readonly number[]
}

function childrenOf(pid: number): number {
  const { stdout } = Bun.spawnSync(['pgrep', '-P', String(pid)])
  return stdout.toString().split('\n').filter(Boolean).length
}

/** The last node is drained, so that it runs nothing itself. */
export async function sendThroughCluster(
  { nodes }: LocalCluster,
  bytes: number,
): Promise<TransferStats> {
  const [home, front] = [nodes[0], nodes.at(-1)]
  if (home === undefined || front === undefined) throw new Error('this needs two nodes')
  const { node_id: id } = await front.api('GET', '/fnd/v1/status')
  await home.api('POST', `/fnd/v1/nodes/${id}/drain`)
  await until(async () => !(await fetch(`${front.url}/readyz`)).ok)
  // The function's runtime reads ahead of what it can send, but that is not the nodes' memory.
  const fn = await home.deploy('echo', { source }, { timeout: 300, memory: 1024 })
  const path = new URL(fn.invokeUrl).pathname
  await until(async () => (await fetch(front.url + path, { method: 'POST', body: 'warm' })).ok)
  const highest = nodes.map(({ pid }) => rssBytes(pid))
  const timer = setInterval(() => {
    for (const [at, { pid }] of nodes.entries()) {
      highest[at] = Math.max(highest[at] ?? 0, rssBytes(pid))
    }
  }, 5)
  try {
    const result = await echo(front.port, `POST ${path} HTTP/1.1\r\nhost: fnd\r\n`, bytes)
    return { ...result, peakRss: highest, instances: nodes.map(({ pid }) => childrenOf(pid)) }
  } finally {
    clearInterval(timer)
  }
}
