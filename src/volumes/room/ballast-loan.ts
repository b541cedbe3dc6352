/**
 * On a small disk, the whole ballast would take the room of a large volume's only snapshot. So the
 * half that is reserved for a second full disk is lent to that snapshot. Only a single node does
 * this: it gives up its last snapshot when the disk fills, which brings the space back.
 */

import { truncateSync } from 'node:fs'
import { mebibyte } from '../../base/parse/size.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import { diskUsage } from '../../health/disk.ts'
import { ballastBytesOf, ballastPathOf, spaceForVolumes } from '../../store/disk/volume-space.ts'
import { totalBytes } from '../messages/texts.ts'
import { ballastBytesMax, ballastBytesMin } from './ballast.ts'

const loanBytes = ballastBytesMax - ballastBytesMin
/** Deleting a snapshot of this size repays the loan, and still leaves the apps their headroom. */
const snapshotBytesMin = loanBytes + 128 * mebibyte
const smallDiskBytes = 2560 * mebibyte

export class BallastLoan {
  readonly #cluster: ClusterParts
  readonly #dataDir: string
  /** How many snapshots are being written with the loan. */
  #borrowers = 0
  #isLent = false
  /** A cached result, reset to undefined when the rows of volumes or nodes change. */
  #hasLargeSnapshot: boolean | undefined

  constructor(cluster: ClusterParts, dataDir: string) {
    this.#cluster = cluster
    this.#dataDir = dataDir
    for (const table of ['volumes', 'nodes']) {
      cluster.store.onTable(table, () => {
        this.#hasLargeSnapshot = undefined
      })
    }
  }

  /** The size that the ballast should have now. */
  targetBytes(): number {
    this.#hasLargeSnapshot ??= this.#findLargeSnapshot()
    if (this.#borrowers > 0 || this.#hasLargeSnapshot) this.#isLent = true
    else if (this.#isLent && this.#canRepay()) this.#isLent = false
    return this.#isLent ? ballastBytesMin : ballastBytesMax
  }

  /** The room that `borrow` would add for a snapshot of this size. */
  offerFor(snapshotBytes: number): number {
    if (snapshotBytes < snapshotBytesMin || !this.#mayLend()) return 0
    return Math.max(this.targetBytes(), ballastBytesOf(this.#dataDir)) - ballastBytesMin
  }

  borrow(): Disposable {
    this.#borrowers += 1
    this.payOut()
    return {
      [Symbol.dispose]: () => {
        this.#borrowers -= 1
      },
    }
  }

  /** Shrinks the ballast to its target. Call it when space is short. */
  payOut(): void {
    const bytes = this.targetBytes()
    if (ballastBytesOf(this.#dataDir) > bytes) truncateSync(ballastPathOf(this.#dataDir), bytes)
  }

  #mayLend(): boolean {
    const isSmall = diskUsage(this.#dataDir).totalBytes < smallDiskBytes
    return isSmall && this.#cluster.state.nodes().length <= 1
  }

  #findLargeSnapshot(): boolean {
    if (!this.#mayLend()) return false
    const { state } = this.#cluster
    const snapshots = state.volumes().flatMap(({ id }) => state.volumeSnapshots(id))
    return snapshots.some(({ packs }) => totalBytes(packs) >= snapshotBytesMin)
  }

  /** Repaying must not take the space that a running app is about to need. */
  #canRepay(): boolean {
    const { spareBytes, reserveBytes } = spaceForVolumes(this.#dataDir)
    return spareBytes + ballastBytesOf(this.#dataDir) - ballastBytesMax >= reserveBytes
  }
}
