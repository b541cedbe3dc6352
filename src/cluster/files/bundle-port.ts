/** The bundles of the cluster, as the API uses them. */

import type { BundleLimits, BundleTar } from '../../store/bundles/bundles.ts'
import type { Frames, Missing } from '../../store/bundles/trees/frames.ts'
import type { Trees } from '../../store/bundles/trees/trees.ts'

export type TreeObjects = Pick<Trees, 'has' | 'layout' | 'receiveObjects'>

/** What the API needs of the bundle store, which checks hashes and contents itself. */
export interface Bundles {
  put(hash: string, body: AsyncIterable<Uint8Array>, limits: BundleLimits): Promise<StoredBundle>
  putTree(hash: string, frames: Frames, limits: BundleLimits): Promise<Missing>
  readonly trees: TreeObjects
  /** Undefined when this node does not hold the bundle. */
  get(hash: string): StoredBundle | undefined
  /** Fetches it from another node unless it is here. Rejects with `FndError`. */
  ensure?(hash: string): Promise<unknown>
  /**
   * Whether a deploy can skip the upload: the bundle is on this node and on a majority of the
   * voters. Rejects with `FndError` if it is on this node but cannot be replicated to a majority.
   */
  confirm(hash: string): Promise<boolean>
  /** Returns the bundle as an archive, fetching it from a peer if necessary. */
  tar(hash: string): Promise<Archive | undefined> | Archive | undefined
}

export type Archive = Pick<BundleTar, 'chunks'>

export interface StoredBundle {
  readonly manifest: object
}
