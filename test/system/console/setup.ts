/** Named nodes for the console, and requests to them. */
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { binary, type Fnd } from '../../e2e/fnd.ts'

export async function startCluster(names: readonly string[]): Promise<LocalCluster> {
  // A browser on the same cores must not cause elections.
  const cluster = await LocalCluster.prepare(names.length, { FND_ELECTION_TIMEOUT: '2s' })
  try {
    for (const [at, name] of names.entries()) await cluster.node(at).start(binary, ['--name', name])
    await cluster.waitUntilHealthy()
    return cluster
  } catch (error) {
    await cluster[Symbol.asyncDispose]()
    throw error
  }
}

/** A one-time link, as `fnd console` opens it. */
export async function loginLink(node: Fnd): Promise<string> {
  return (await node.api('POST', '/fnd/v1/sessions/links')).url
}

export async function enqueue(node: Fnd, fnId: string, body: string, headers = {}) {
  const response = await fetch(`${node.url}/invoke/${fnId}`, {
    method: 'POST',
    headers: { 'fn-invoke-type': 'detached', 'content-type': 'application/json', ...headers },
    body,
  })
  if (!response.ok) throw new Error(`enqueue: ${response.status} ${await response.text()}`)
  return ((await response.json()) as { call_id: string }).call_id
}
