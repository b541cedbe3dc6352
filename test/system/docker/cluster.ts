/** Three nodes, of which the first ones have a daemon each. `resources` disposes of all. */
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import type { Variables } from '../../launcher.ts'
import { Daemon } from './daemon.ts'

export async function startDaemons(resources: AsyncDisposableStack, count: number) {
  const start = async () => resources.use(await Daemon.start({ bridge: true }))
  const daemons: [Daemon, ...Daemon[]] = [await start()]
  while (daemons.length < count) daemons.push(await start())
  return daemons
}

/** Starts only the first node. */
export async function prepareDockerCluster(
  resources: AsyncDisposableStack,
  daemons: readonly Daemon[],
  env: Variables = {},
): Promise<LocalCluster> {
  const envOf = (at: number) => ({
    DOCKER_HOST: daemons[at]?.host ?? 'none',
    FND_NETWORK_POOL_SIZE: '0',
    ...env,
  })
  const cluster = resources.use(await LocalCluster.prepare(3, envOf))
  // A node that is killed leaves its containers running.
  for (const node of cluster.nodes) resources.defer(async () => void (await node.stop()))
  await cluster.node(0).start()
  return cluster
}

export async function startDockerCluster(...args: Parameters<typeof prepareDockerCluster>) {
  const cluster = await prepareDockerCluster(...args)
  for (const node of cluster.nodes.slice(1)) await node.start()
  await cluster.waitUntilHealthy()
  return cluster
}
