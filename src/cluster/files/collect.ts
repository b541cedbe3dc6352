import { FndError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import type { ClusterParts } from '../parts.ts'

const bundleGraceMs = 3_600_000

/** Removes bundles that no function or retained version refers to. */
export async function collectBundles(
  { store, readBarrier }: ClusterParts,
  log: Logger,
): Promise<void> {
  try {
    // A lagging node does not know the newest functions, and other nodes rely on its replicas.
    await readBarrier.linearize()
  } catch (error) {
    if (error instanceof FndError) return
    throw error
  }
  try {
    const removed = await store.bundles.collect(store.referencedBundles(), bundleGraceMs)
    if (removed.length > 0) log.info({ bundles: removed }, 'removed unreferenced bundles')
  } catch (error) {
    if (!(error instanceof FndError)) throw error
    log.warn({ reason: error.message }, 'cannot remove unreferenced bundles')
  }
}
