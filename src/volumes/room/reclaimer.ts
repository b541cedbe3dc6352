/** Frees disk space for live data: first what nothing uses, and then snapshots. */

import { assert, FndError, ignoreOperational } from '../../base/errors.ts'
import { contain } from '../../base/faults.ts'
import type { Logger } from '../../base/log.ts'
import { Serial, SingleFlight } from '../../base/serial.ts'
import { shellWord } from '../../base/shell-word.ts'
import type { Packs } from '../../cluster/files/packs.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import type { Volume } from '../../model/volumes/volume.ts'
import type { Warning } from '../../model/warnings/health.ts'
import { ballastBytesOf, spaceForVolumes } from '../../store/disk/volume-space.ts'
import type { Directories } from '../directories.ts'
import { ageText } from '../messages/texts.ts'
import type { VolumeReconciler } from '../reconciler.ts'
import { BallastLoan } from './ballast-loan.ts'
import { criticalBytesOf, pressureOf, type Room } from './pressure.ts'
import {
  type Candidate,
  type History,
  planThinning,
  type Reach,
  reaches,
  type ThinningFacts,
  thinnableBytes,
} from './thinning.ts'

export interface ReclaimerDeps {
  readonly cluster: ClusterParts
  readonly dataDir: string
  readonly dirs: Directories
  readonly packs: Packs
  /** A function, because the reconciler is built on a disk that needs the reclaimer. */
  readonly reconciler: () => VolumeReconciler
  readonly collectBundles: () => Promise<void>
  readonly log: Logger
}

/** Less space than this is not worth deleting a snapshot, or rechecking a disk that stays short. */
const worthwhileBytes = 8 * 2 ** 20
const retryMs = 10_000
const attemptsMax = 3
/**
 * The share of the thinnable space to aim for. The rest is mostly the indexes of many cheap
 * snapshots.
 */
const bestEffortShare = 0.9
const noticeMs = 24 * 3_600_000

export class Reclaimer {
  readonly loan: BallastLoan
  readonly #deps: ReclaimerDeps
  /** A lock, because two concurrent plans would both delete snapshots for the same shortage. */
  readonly #lock = new Serial()
  readonly #relieving = new SingleFlight(() => this.#lock.run(() => this.#relieve()))
  /** When each volume last lost snapshots for lack of space, by its id. */
  readonly #thinnedMs = new Map<string, number>()
  /** A shortage is examined again at this time, or as soon as less space than this is spare. */
  #due = { ms: 0, spareBytes: Infinity }

  constructor(deps: ReclaimerDeps) {
    this.#deps = deps
    this.loan = new BallastLoan(deps.cluster, deps.dataDir)
  }

  get isSingleNode(): boolean {
    return this.#deps.cluster.state.nodes().length <= 1
  }

  room(): Room {
    const { dataDir } = this.#deps
    const targetBytes = this.#isHome ? this.loan.targetBytes() : 0
    const { spareBytes, reserveBytes } = spaceForVolumes(dataDir)
    const owedBytes = Math.max(0, targetBytes - ballastBytesOf(dataDir))
    return { spareBytes: spareBytes - owedBytes, headroomBytes: reserveBytes }
  }

  /** The spare space that a new snapshot must leave, or it would be given up again at once. */
  marginBytes(): number {
    return this.isSingleNode ? criticalBytesOf(this.room()) + worthwhileBytes : 0
  }

  /** The largest size for which `makeRoom` would succeed. */
  obtainableBytes(): number {
    const { spareBytes } = this.room()
    const unusedBytes = this.#deps.packs.releasedBytes()
    return spareBytes + unusedBytes + thinnableBytes(this.#facts('older')) - this.marginBytes()
  }

  /** Starts to free space if the disk is short. Call it regularly while that may be so. */
  watch(): void {
    const room = this.room()
    if (pressureOf(room) === 'ample' || this.#relieving.isRunning) return
    if (performance.now() < this.#due.ms && room.spareBytes >= this.#due.spareBytes) return
    contain({ operation: 'freeing disk space' }, () => this.#relieving.run())
  }

  /** Returns whether that much can now be written. If it cannot, all snapshots are kept. */
  async makeRoom(bytes: number): Promise<boolean> {
    const lackingBytes = () => bytes + this.marginBytes() - this.room().spareBytes
    if (lackingBytes() <= 0) return true
    return this.#lock.run(async () => {
      await this.#freeUnused()
      if (lackingBytes() > 0) await this.#thin('older', lackingBytes() + worthwhileBytes)
      return lackingBytes() <= 0
    })
  }

  /** Makes room for files that are about to become live data, even by deleting last snapshots. */
  async relieveBefore(bytes: number): Promise<void> {
    if (this.room().spareBytes >= bytes + worthwhileBytes || (await this.makeRoom(bytes))) return
    await this.#lock.run(() => this.#thin('all', bytes + worthwhileBytes - this.room().spareBytes))
  }

  /** Rejects with `FndError`, whose code is `volume-changed` if the row has a newer revision. */
  async deleteSnapshots(volume: Volume, numbers: readonly number[]): Promise<void> {
    this.#deps.packs.trackReferences()
    await this.#deps.reconciler().view.deleteSnapshots(volume, numbers)
    await this.#freePacks().catch(ignoreOperational)
  }

  /** Which snapshots the volume can do without. */
  expendableOf({ name, home, phase }: Volume): History['expendable'] {
    const { view, homes } = this.#deps.reconciler()
    const isTroubled = !view.isConnected(home) || homes.get(name)?.problem !== undefined
    // Without a usable directory, any snapshot may turn out to be the best copy that is left.
    if (isTroubled || phase === 'arriving' || phase === 'fenced') return 'none'
    return this.isSingleNode && phase === 'open' && homes.has(name) ? 'all' : 'older'
  }

  warnings(): Warning[] {
    const { view } = this.#deps.reconciler()
    return view.all().flatMap(({ id, name }) => {
      const agoMs = performance.now() - (this.#thinnedMs.get(id) ?? -Infinity)
      if (agoMs > noticeMs) return []
      return {
        code: 'volume-snapshots-thinned',
        message: `snapshots of the volume ${name} were deleted ${ageText(agoMs)} ago to free disk space`,
        subject: name,
        hint: `enlarge the disk to keep more; to see what is left: fnd volumes snapshots ${shellWord(name)}`,
        expected: true,
      }
    })
  }

  get #isHome(): boolean {
    return this.#deps.reconciler().homes.size > 0
  }

  async #relieve(): Promise<void> {
    const { spareBytes } = this.room()
    this.#due = { ms: performance.now() + retryMs, spareBytes: spareBytes - worthwhileBytes }
    await this.#freeUnused()
    // Deleting a snapshot affects all nodes, so a node that is no home deletes only frequent ones.
    await this.#thinForLiveData(this.#isHome ? 'older' : 'frequent')
    this.#due.spareBytes = Math.max(spareBytes, this.room().spareBytes) - worthwhileBytes
  }

  async #thinForLiveData(reach: Reach): Promise<void> {
    const { dirs } = this.#deps
    const lackingBytes = () => {
      const { headroomBytes, spareBytes } = this.room()
      return headroomBytes + worthwhileBytes - spareBytes
    }
    if (pressureOf(this.room()) === 'ample') return
    // The space of a temporary copy comes back by itself, so wait while apps can still write.
    if (dirs.hasTemporaryFiles() && this.room().spareBytes > 0) return
    const possibleBytes = bestEffortShare * thinnableBytes(this.#facts(reach))
    if (possibleBytes >= worthwhileBytes) {
      await this.#thin(reach, Math.min(lackingBytes(), possibleBytes))
    }
    if (this.#isHome && pressureOf(this.room()) === 'critical' && !dirs.hasTemporaryFiles()) {
      await this.#thin('all', lackingBytes())
    }
  }

  async #thin(reach: Reach, wantedBytes: number, attempt = 1): Promise<void> {
    const { log, cluster } = this.#deps
    const wantedSpareBytes = this.room().spareBytes + wantedBytes
    // No pack is removed while a row is damaged, so nothing would be gained.
    if (cluster.store.scrubber.damage.length > 0) return
    const plan = planThinning(this.#facts(reach), wantedBytes)
    for (const [volume, chosen] of Map.groupBy(plan, one => one.volume)) {
      const snapshots = chosen.flatMap(({ numbers }) => numbers)
      const keepsLast = !snapshots.includes(volume.last?.number ?? 0)
      assert(keepsLast || reach === 'all', 'only live data displaces the last snapshot')
      try {
        await this.deleteSnapshots(volume, snapshots)
        this.#reportThinning(volume, chosen)
      } catch (error) {
        if (!(error instanceof FndError)) throw error
        // A volume may have recorded a new snapshot meanwhile.
        if (error.code === 'volume-changed' && attempt < attemptsMax)
          return this.#thin(reach, wantedSpareBytes - this.room().spareBytes, attempt + 1)
        const details = { volume: volume.name, reason: error.message }
        log.warn(details, 'cannot delete snapshots to free disk space')
      }
    }
  }

  #reportThinning({ id, name }: Volume, deleted: readonly Candidate[]): void {
    const snapshots = deleted.flatMap(({ isFrequent, numbers }) => (isFrequent ? [] : numbers))
    // On a small disk, frequent snapshots go early all the time, which would flood the log.
    const level = snapshots.length > 0 || !this.#thinnedMs.has(id) ? 'warn' : 'debug'
    const frequent = deleted.flatMap(({ numbers }) => numbers).length - snapshots.length
    this.#thinnedMs.set(id, performance.now())
    const details = { volume: name, snapshots, frequent }
    this.#deps.log[level](details, 'deleted snapshots to free disk space')
  }

  #facts(reach: Reach): ThinningFacts {
    const { cluster, packs, reconciler } = this.#deps
    const { view } = reconciler()
    const histories = view.all().map((volume): History => {
      const allowed = this.expendableOf(volume)
      const expendable = reaches.indexOf(allowed) < reaches.indexOf(reach) ? allowed : reach
      const snapshots = cluster.state.volumeSnapshots(volume.id)
      return { volume, snapshots, expendable }
    })
    return { histories, canFree: hash => packs.canFree(hash), nowMs: cluster.clock.nowMs() }
  }

  async #freeUnused(): Promise<void> {
    this.loan.payOut()
    // Without a majority nothing is known to be unused, and `fnd status` reports that already.
    await this.#freePacks().catch(ignoreOperational)
    await this.#deps.collectBundles()
  }

  async #freePacks(): Promise<void> {
    const { cluster, packs, dirs } = this.#deps
    await cluster.readBarrier.linearize()
    // A damaged row may be the one that refers to a pack.
    if (cluster.store.scrubber.damage.length === 0) await packs.collectReleased()
    await dirs.commitDeletions()
  }
}
