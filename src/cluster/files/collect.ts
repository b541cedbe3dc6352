/** Removes the bundles that no function or retained version refers to. */

import { FndError } from '../../base/errors.ts'
import { contain } from '../../base/faults.ts'
import type { Logger } from '../../base/log.ts'
import { SingleFlight } from '../../base/serial.ts'
import { DiskSpace } from '../../health/disk.ts'
import { storedHashesOf } from '../../model/images/stored-image.ts'
import type { ClusterParts } from '../parts.ts'

/** A deploy stores its bundle before a function refers to it. */
const graceMs = 3_600_000
/** Twice the interval at which a backup renews its bundles. */
const shortGraceMs = 10 * 60_000
/** Above the levels at which uploads are refused and snapshots of volumes are thinned. */
const shortFreeBytes = 3 * 2 ** 30

export interface BundleCollectorDeps {
  readonly cluster: ClusterParts
  readonly dataDir: string
  readonly log: Logger
  readonly isStopping: () => boolean
}

export class BundleCollector {
  readonly #deps: BundleCollectorDeps
  readonly #disk: DiskSpace
  readonly #runs = new SingleFlight(() => this.#collect())
  /** When a function last began to use each bundle, which ended the deploy that stored it. */
  readonly #deployedMs = new Map<string, number>()

  constructor(deps: BundleCollectorDeps) {
    this.#deps = deps
    this.#disk = new DiskSpace(deps.dataDir, deps.cluster.clock)
    const { store } = deps.cluster
    store.routes.onChange(({ before, after }) => {
      const hashes = storedHashesOf(after?.fn)
      if (Bun.deepEquals(hashes, storedHashesOf(before?.fn))) return
      for (const hash of hashes) this.#deployedMs.set(hash, Date.now())
      if (before === undefined || !this.#isShort) return
      contain({ operation: 'removing unused bundles' }, () => this.run())
    })
  }

  run(): Promise<void> {
    return this.#runs.runFresh()
  }

  get #isShort(): boolean {
    return this.#disk.freeBytes() < shortFreeBytes
  }

  async #collect(): Promise<void> {
    const { cluster, log, isStopping } = this.#deps
    const { store, readBarrier } = cluster
    if (isStopping()) return
    try {
      // A lagging node does not know the newest functions, and other nodes rely on its replicas.
      await readBarrier.linearize()
    } catch (error) {
      if (error instanceof FndError) return
      throw error
    }
    try {
      const referenced = store.referencedBundles()
      // A bundle that has been renewed since its deploy is wanted by another deploy or a backup.
      const deployedMs = new Map(this.#deployedMs)
      const isSpent = (hash: string, renewedMs: number) => renewedMs <= (deployedMs.get(hash) ?? 0)
      const removed = await (this.#isShort
        ? store.bundles.collect(referenced, shortGraceMs, isSpent)
        : store.bundles.collect(referenced, graceMs))
      for (const [hash, atMs] of this.#deployedMs) {
        if (Date.now() - atMs > shortGraceMs) this.#deployedMs.delete(hash)
      }
      if (removed.length > 0) log.info({ bundles: removed }, 'removed unreferenced bundles')
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      log.warn({ reason: error.message }, 'cannot remove unreferenced bundles')
    }
  }
}
