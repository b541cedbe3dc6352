/** Makes room for the snapshots and copies that the reconciler asks its disk for. */

import { existsSync } from 'node:fs'
import { assert, FndError, ignoreOperational } from '../../base/errors.ts'
import * as is from '../../base/shape.ts'
import { inBody, inHead } from '../../cluster/link/formats.ts'
import { PeerMethod } from '../../cluster/link/peer-method.ts'
import type { PackSizes, StoredSnapshot, Volume } from '../../model/volumes/volume.ts'
import type { CaptureOptions, VolumeDisk } from '../deps.ts'
import type { Captured } from '../disk/capture.ts'
import { NoRoomError } from '../disk/pack-writer.ts'
import { sizeText, totalBytes } from '../messages/texts.ts'
import { ballastBytesMax } from './ballast.ts'
import type { Reclaimer, ReclaimerDeps } from './reclaimer.ts'

/** Responds with whether the node has room for these packs. */
const makeRoomMethod = new PeerMethod('volume.make-room', {
  request: inBody(is.record(is.count)),
  response: inHead(is.boolean),
  timeoutMs: 30_000,
})

/** A snapshot that did not fit. */
interface Shortage {
  readonly wantedBytes: number
  readonly liveBytes: number
  readonly atMs: number
}

/** Finding a shortage reads all changed files, so the result is trusted for this long. */
const shortageMs = 10 * 60_000
/** Several attempts are needed, because the app may write more while room is being made. */
const attemptsMax = 3

export class ReclaimingDisk implements VolumeDisk {
  readonly #deps: ReclaimerDeps
  readonly #reclaimer: Reclaimer
  /** By the directory of the volume's epoch. */
  readonly #shortages = new Map<string, Shortage>()

  constructor(deps: ReclaimerDeps, reclaimer: Reclaimer) {
    this.#deps = deps
    this.#reclaimer = reclaimer
    deps.cluster.handlers.register({
      calls: makeRoomMethod.serve(packs => reclaimer.makeRoom(this.#missingBytes(packs))),
    })
  }

  has(volume: Volume): boolean {
    return this.#deps.dirs.has(volume)
  }

  changedAgoMs(volume: Volume): Promise<number> {
    return this.#deps.dirs.changedAgoMs(volume)
  }

  unchangedForMs(volume: Volume): number | undefined {
    return this.#deps.dirs.unchangedForMs(volume)
  }

  install(volume: Volume): Promise<void> {
    return this.#deps.dirs.install(volume)
  }

  unstage(id: string): void {
    this.#deps.dirs.unstage(id)
  }

  checkRoom(): void {
    this.#deps.dirs.checkRoom()
  }

  async capture(volume: Volume, options: CaptureOptions): Promise<Captured> {
    const { packs, cluster } = this.#deps
    const captured = await this.#captureLocally(volume, options)
    const hashes = Object.keys(captured.packs)
    packs.expectSnapshot(volume, captured)
    try {
      await packs.replicate(hashes)
    } catch (error) {
      const isShort = error instanceof FndError && error.message.includes(noSpaceText())
      if (!isShort) throw error
      const { responses } = await makeRoomMethod.gather(cluster.peers, captured.packs)
      if (!responses.some(({ value }) => value))
        throw new FndError('disk-full', { detail: error.detail, cause: error })
      await packs.replicate(hashes)
    }
    return captured
  }

  /**
   * A restore builds its files beside the present ones if they fit, which keeps the pause short.
   * Otherwise it builds nothing before the handover, and then replaces the present files. By that
   * time the row says that a snapshot holds them, so a crash at any point loses nothing.
   */
  async stage(id: string, snapshot: StoredSnapshot): Promise<void> {
    const { dirs, cluster, reconciler } = this.#deps
    const { view, homes } = reconciler()
    const volume = view.all().find(one => one.id === id)
    const { spareBytes, headroomBytes } = this.#reclaimer.room()
    const ballastBytes = homes.size === 0 ? ballastBytesMax : 0
    const bytes = totalBytes(snapshot.sizes) + this.#missingBytes(snapshot.packs) + ballastBytes
    if (volume === undefined || dirs.isStaged(id) || spareBytes - bytes >= headroomBytes) {
      return dirs.stage(id, snapshot)
    }
    if (volume.phase === 'arriving') await this.#deleteFormerFiles(volume, snapshot)
    else if (volume.home === cluster.nodeId) return this.#prepareReplacing(volume, snapshot, bytes)
    // The size is an estimate, so the copy is tried even if `makeRoom` fails.
    await this.#reclaimer.makeRoom(bytes)
    await dirs.stage(id, snapshot)
  }

  async #captureLocally(volume: Volume, options: CaptureOptions): Promise<Captured> {
    const { dirs } = this.#deps
    const dir = dirs.dirOf(volume)
    await this.#requireEndOfShortage(volume)
    let { compacts } = options
    using loans = new DisposableStack()
    for (let attempt = 1; ; attempt++) {
      try {
        const marginBytes = this.#reclaimer.marginBytes()
        return await dirs.capture(volume, { ...options, compacts, marginBytes })
      } catch (error) {
        if (!(error instanceof NoRoomError)) throw error
        const { wantedBytes } = error
        const mayRetry = attempt < attemptsMax
        if (mayRetry && (await this.#reclaimer.makeRoom(wantedBytes))) continue
        if (mayRetry && compacts && volume.last !== undefined) {
          // Compaction copies blocks that have not changed. The changes alone may fit.
          compacts = false
          continue
        }
        const liveBytes = await this.#liveBytes(volume)
        if (mayRetry && this.#fitsWithLoan(wantedBytes, liveBytes)) {
          loans.use(this.#reclaimer.loan.borrow())
          if (await this.#reclaimer.makeRoom(wantedBytes)) continue
        }
        this.#shortages.set(dir, { wantedBytes, liveBytes, atMs: performance.now() })
        throw noRoomForSnapshot(volume, wantedBytes)
      }
    }
  }

  #fitsWithLoan(wantedBytes: number, liveBytes: number): boolean {
    const offeredBytes = this.#reclaimer.loan.offerFor(liveBytes)
    return offeredBytes > 0 && wantedBytes <= this.#reclaimer.obtainableBytes() + offeredBytes
  }

  /** Keeps a snapshot that cannot fit from filling the disk again and again. */
  async #requireEndOfShortage(volume: Volume): Promise<void> {
    const dir = this.#deps.dirs.dirOf(volume)
    const shortage = this.#shortages.get(dir)
    if (shortage !== undefined && performance.now() - shortage.atMs < shortageMs) {
      const liveBytes = await this.#liveBytes(volume)
      const deletedBytes = Math.max(0, shortage.liveBytes - liveBytes)
      const wantedBytes = shortage.wantedBytes - deletedBytes
      const mayFit =
        wantedBytes <= Math.max(0, this.#reclaimer.obtainableBytes()) ||
        this.#fitsWithLoan(wantedBytes, liveBytes)
      if (!mayFit) throw noRoomForSnapshot(volume, wantedBytes)
    }
    this.#shortages.delete(dir)
  }

  /** Finds what could stop the restore, while it can still be given up without harm. */
  async #prepareReplacing(volume: Volume, snapshot: StoredSnapshot, bytes: number): Promise<void> {
    const { packs, reconciler } = this.#deps
    const addedBytes = bytes - (await this.#liveBytes(volume))
    if (!(await this.#reclaimer.makeRoom(addedBytes))) {
      const lacking = sizeText(Math.max(0, addedBytes - this.#reclaimer.obtainableBytes()))
      const detail = `the files of snapshot ${snapshot.number} need ${lacking} more`
      throw new FndError('disk-full', { detail })
    }
    for (const hash of Object.keys(snapshot.packs)) await packs.ensure(hash)
    // The last snapshot's packs will hold the present files. The handover's snapshot replaces any
    // that are damaged.
    const present = volume.last && reconciler().view.snapshot(volume, volume.last.number)
    for (const hash of Object.keys(present?.packs ?? {})) {
      if (!(hash in snapshot.packs)) await packs.ensure(hash).catch(ignoreOperational)
    }
  }

  async #deleteFormerFiles(volume: Volume, snapshot: StoredSnapshot): Promise<void> {
    const { dirs, packs, log } = this.#deps
    assert(volume.phase === 'arriving', 'nothing writes to a former directory')
    const epoch = volume.epoch - 1
    const dir = dirs.dirOf({ id: volume.id, epoch })
    if (!volume.savedEpochs.includes(epoch) || !existsSync(dir)) return
    // Check the packs again, because fnd may have restarted since `#prepareReplacing`.
    for (const hash of Object.keys(snapshot.packs)) await packs.ensure(hash)
    log.info({ volume: volume.name }, 'no room for a second directory; replacing the saved files')
    await dirs.discardAndWait(dir)
  }

  #liveBytes(volume: Volume): Promise<number> {
    const { dirs } = this.#deps
    return dirs.run('measureOnDisk', dirs.filesOf(volume))
  }

  #missingBytes(sizes: PackSizes): number {
    const { files } = this.#deps.packs
    const missing = Object.entries(sizes).filter(([hash]) => files.sizeOf(hash) === undefined)
    return totalBytes(Object.fromEntries(missing))
  }
}

/** The text by which to recognise a full disk in a failed replication, which quotes each peer. */
function noSpaceText(): string {
  return new FndError('disk-full').message
}

function noRoomForSnapshot({ name, move }: Volume, wantedBytes: number): FndError {
  const advice =
    move?.restores === undefined
      ? ''
      : '; save the changed files with fnd volumes cp, and delete them with fnd volumes rm'
  const detail = `a new snapshot of ${name} needs ${sizeText(wantedBytes)}${advice}`
  return new FndError('disk-full', { detail })
}
