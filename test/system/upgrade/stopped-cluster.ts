/** A cluster of three of an earlier release, which is stopped as a whole and then upgraded. */
import { Database } from 'bun:sqlite'
import { expect } from 'bun:test'
import { renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { ownCommandVersion } from '../../../src/store/state/codec.ts'
import { clusterTimeoutMs, LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import type { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { binaryOf, type Release } from './releases.ts'

export interface OldCluster extends AsyncDisposable {
  readonly cluster: LocalCluster
  /**
   * Kills all nodes. The second and the third lose what they have applied since their start, as
   * after a power failure, so those entries are only in their logs.
   */
  crash(): Promise<void>
  waitUntilUpgraded(nodes: readonly Fnd[]): Promise<void>
}

const statePathOf = (node: Fnd) => join(node.dataDir, 'store', 'state.db')
const copyPathOf = (node: Fnd) => join(node.dir, 'earlier-state.db')

export async function startOldCluster(release: Release): Promise<OldCluster> {
  const env = { FND_ELECTION_TIMEOUT: '2s' }
  const cluster = await LocalCluster.start(3, env, await binaryOf(release))
  const rewound = cluster.nodes.slice(1)
  for (const node of rewound) {
    using db = new Database(statePathOf(node), { readonly: true })
    db.run('VACUUM INTO ?', [copyPathOf(node)])
  }
  return {
    cluster,
    async crash() {
      await cluster.waitUntilConverged()
      const { applied_index: applied } = await cluster.node(0).api('GET', '/fnd/v1/status')
      await Promise.all(cluster.nodes.map(node => node.stop('SIGKILL')))
      for (const node of rewound) expect(rewind(node)).toBeLessThan(applied)
    },
    async waitUntilUpgraded(nodes) {
      for (const node of nodes) await until(() => isUpgraded(node), 'an upgrade', clusterTimeoutMs)
    },
    [Symbol.asyncDispose]: () => cluster[Symbol.asyncDispose](),
  }
}

/** Returns the index up to which the node has now applied its log. */
function rewind(node: Fnd): number {
  const path = statePathOf(node)
  for (const suffix of ['-wal', '-shm']) rmSync(path + suffix, { force: true })
  renameSync(copyPathOf(node), path)
  using db = new Database(path)
  return Number(db.query('SELECT applied_index FROM meta').values()[0]?.[0])
}

async function isUpgraded(node: Fnd): Promise<boolean> {
  const { ok, headers } = await fetch(`${node.url}/readyz`)
  return ok && headers.get('fnd-cluster-version') === String(ownCommandVersion)
}
