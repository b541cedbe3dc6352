/**
 * Stages the snapshots that this node receives. A partial one has the suffix `.part`. It is renamed
 * to its plain name, which includes its hash, only once it is durable and that hash was verified.
 */
import { mkdirSync, readdirSync, renameSync, rmSync, statfsSync, statSync } from 'node:fs'
import { open, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { fsyncDir, writeAll } from '../../base/files/fsync.ts'
import type { Snapshot } from '../../raft/core/types.ts'
import { DiskThread } from '../disk/thread-client.ts'
import { describeSnapshot, snapshotName, snapshotNameFrom } from './file.ts'
import { contentsOf } from './frames.ts'

const partSuffix = '.part'
/** Complete snapshots to retain: one may be about to be installed while newer ones arrive. */
const completeMax = 3

export interface StagingOptions {
  /** The directory from which the state machine installs snapshots. */
  readonly dir: string
  /** The log's `installing`: everything else in the directory is removed. */
  readonly keep: string
  /** A snapshot is refused if it would leave less free space than this. */
  readonly freeBytesMin: number
  /** Hashes what was received. */
  readonly thread?: DiskThread
}

export interface SnapshotOffer {
  readonly name: string
  /** Size of the whole snapshot. */
  readonly bytes: number
}

export class Staging {
  readonly #dir: string
  readonly #freeBytesMin: number
  readonly #thread: DiskThread
  #isReceiving = false

  constructor({ dir, keep, freeBytesMin, thread = new DiskThread() }: StagingOptions) {
    this.#thread = thread
    this.#dir = dir
    this.#freeBytesMin = freeBytesMin
    mkdirSync(dir, { recursive: true, mode: 0o700 })
    for (const name of readdirSync(dir)) if (name !== keep) rmSync(join(dir, name))
  }

  /** The offset at which the sender may resume. */
  receivedBytes(name: string): number {
    snapshotNameFrom(name)
    return sizeOf(join(this.#dir, name)) ?? sizeOf(join(this.#dir, name + partSuffix)) ?? 0
  }

  /** Makes the next transfer of this snapshot begin at its first byte. */
  async discardPart(name: string): Promise<void> {
    snapshotNameFrom(name)
    if (!this.#isReceiving) await rm(join(this.#dir, name + partSuffix), { force: true })
  }

  /**
   * Stores the snapshot's frames from `fromOffset` on, which must equal `receivedBytes`. Resolves
   * once it is durable and ready to install. Rejects with `FndError`: `snapshot-invalid`,
   * `disk-full`, or `write-overload` while another snapshot is being received.
   */
  async receive(
    offer: SnapshotOffer,
    fromOffset: number,
    stream: AsyncIterable<Uint8Array>,
  ): Promise<Snapshot> {
    const { index, term } = snapshotNameFrom(offer.name)
    if (this.#isReceiving) {
      throw new FndError('write-overload', { detail: 'another snapshot is being received' })
    }
    this.#isReceiving = true
    try {
      const path = join(this.#dir, offer.name)
      if (sizeOf(path) === undefined) await this.#receive(offer, fromOffset, stream)
      const { confState } = describeSnapshot(path)
      return { index, term, confState, data: offer.name }
    } catch (cause) {
      const { code } = cause as NodeJS.ErrnoException
      if (code === 'ENOSPC' || code === 'EDQUOT') throw new FndError('disk-full', { cause })
      throw cause
    } finally {
      this.#isReceiving = false
    }
  }

  async #receive(offer: SnapshotOffer, fromOffset: number, stream: AsyncIterable<Uint8Array>) {
    const part = join(this.#dir, offer.name + partSuffix)
    await this.#prune(offer)
    if (fromOffset !== (sizeOf(part) ?? 0)) {
      throw new FndError('snapshot-invalid', { detail: `cannot resume at byte ${fromOffset}` })
    }
    const file = await open(part, 'a+', 0o600)
    try {
      let bytes = fromOffset
      for await (const chunk of contentsOf(stream)) {
        bytes += chunk.length
        if (bytes > offer.bytes) {
          throw new FndError('snapshot-invalid', {
            detail: 'it is too long for its announced size',
          })
        }
        await writeAll(file, chunk)
      }
      if (bytes < offer.bytes) {
        const detail = `received only ${bytes} of ${offer.bytes} bytes`
        throw new FndError('snapshot-invalid', { detail })
      }
      await file.sync()
    } finally {
      await file.close()
    }
    await this.#verifyAgainstName(part, offer.name).catch(async cause => {
      // A corrupt transfer must not be resumed.
      await rm(part, { force: true })
      throw cause
    })
    renameSync(part, join(this.#dir, offer.name))
    await fsyncDir(this.#dir)
  }

  /** Removes abandoned partial transfers, and all but the newest complete snapshots. */
  async #prune({ name, bytes }: SnapshotOffer): Promise<void> {
    const complete: string[] = []
    for (const other of readdirSync(this.#dir)) {
      if (!other.endsWith(partSuffix)) complete.push(other)
      else if (other !== name + partSuffix) await rm(join(this.#dir, other))
    }
    const modifiedMs = (other: string) => statSync(join(this.#dir, other)).mtimeMs
    complete.sort((a, b) => modifiedMs(b) - modifiedMs(a))
    for (const old of complete.slice(completeMax - 1)) await rm(join(this.#dir, old))
    const { bavail, bsize } = statfsSync(this.#dir)
    if (bavail * bsize - bytes < this.#freeBytesMin) throw new FndError('disk-full')
  }

  /** Throws `FndError` `snapshot-invalid` if the file's hash, index or term differs from `name`. */
  async #verifyAgainstName(path: string, name: string): Promise<void> {
    const hashed = await this.#thread.run({ kind: 'hash', path })
    if (!hashed.ok) throw new FndError('snapshot-invalid', { detail: hashed.message })
    if (hashed.sha256 !== snapshotNameFrom(name).sha256) {
      throw new FndError('snapshot-invalid', { detail: 'it does not match its hash' })
    }
    if (snapshotName({ ...describeSnapshot(path), sha256: hashed.sha256 }) !== name) {
      throw new FndError('snapshot-invalid', { detail: 'its index or term differs from its name' })
    }
  }
}

function sizeOf(path: string): number | undefined {
  return statSync(path, { throwIfNoEntry: false })?.size
}
