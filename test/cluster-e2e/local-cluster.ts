/** A cluster of fnd processes on loopback, each with its own data directory. */

import { binary, Fnd } from '../e2e/fnd.ts'
import { freePort, type Variables } from '../launcher.ts'
import { until } from '../until.ts'

/** Generous, because three nodes and a build may share two cores with other tests. */
export const clusterTimeoutMs = 60_000

export function cli(node: Fnd, ...args: string[]) {
  return node.runBeside([node.client, ...args, '--url', node.url, '--token', node.token])
}

export function leaderOf(nodes: readonly Fnd[]): Promise<Fnd> {
  return until(async () => {
    const statuses = await Promise.all(nodes.map(node => node.api('GET', '/fnd/v1/status')))
    const leaders = nodes.filter((_, at) => statuses[at].role === 'leader')
    return leaders.length === 1 && leaders[0]
  }, 'one node leads')
}

/** The same for all nodes, or by a node's position. */
type NodeVariables = Variables | ((at: number) => Variables)

export class LocalCluster implements AsyncDisposable {
  readonly nodes: readonly Fnd[]

  private constructor(nodes: readonly Fnd[]) {
    this.nodes = nodes
  }

  /** Creates the nodes without starting them. All but the first join when they start. */
  static async prepare(count: number, env: NodeVariables = {}): Promise<LocalCluster> {
    const ports = await Promise.all(Array.from({ length: count }, freePort))
    const addresses = ports.map(port => `127.0.0.1:${port}`)
    const nodes = addresses.map((address, at) => {
      const join = addresses.filter((_, other) => other !== at).join(',')
      const own = at === 0 ? {} : { FND_JOIN: join }
      const peers = { FND_PEER_LISTEN: address, FND_ADVERTISE: address }
      const given = typeof env === 'function' ? env(at) : env
      // Spare runtimes are a sixth of the cost of a start, and the tests of one node have them.
      return new Fnd({ ...peers, FND_SPARE_WORKERS: '0', ...own, ...given })
    })
    return new LocalCluster(nodes)
  }

  /** Resolves when all are voters. `count` is odd. */
  static async start(
    count: number,
    env: NodeVariables = {},
    program = binary,
  ): Promise<LocalCluster> {
    const cluster = await LocalCluster.prepare(count, env)
    // Start them in sequence, because joining nodes copy the state of the first.
    for (const node of cluster.nodes) await node.start(program)
    await cluster.waitUntilHealthy()
    return cluster
  }

  node(at: number): Fnd {
    const node = this.nodes[at]
    if (node === undefined) throw new Error(`there is no node ${at}`)
    return node
  }

  /** Waits until every node is a voter and knows a leader. */
  async waitUntilHealthy(): Promise<void> {
    for (const node of this.nodes) {
      const isHealthy = async () =>
        (await node.metric('fnd_raft_is_voter')) + (await node.metric('fnd_raft_has_leader')) === 2
      await until(isHealthy, 'a node is a voter and knows a leader', clusterTimeoutMs)
    }
  }

  async restart(at: number, program?: string): Promise<void> {
    const node = this.node(at)
    await node.stop()
    await node.start(program)
    await this.waitUntilHealthy()
  }

  /** Waits until all nodes have the same applied index and state hash. */
  async waitUntilConverged(): Promise<void> {
    const isSame = async () => {
      const seen = await Promise.all(this.nodes.map(node => node.api('GET', '/fnd/v1/status')))
      return new Set(seen.map(one => `${one.applied_index} ${one.state_hash}`)).size === 1
    }
    await until(isSame, 'all nodes have the same state', clusterTimeoutMs)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.nodes.map(node => node[Symbol.asyncDispose]()))
  }
}
