/** The packs of volume snapshots as replicated files. */

import { existsSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { every } from '../../base/faults.ts'
import { systemClock } from '../../base/time/clock.ts'
import type { StoredSnapshot, Volume } from '../../model/volumes/volume.ts'
import { DamagedFiles } from '../../store/damaged-files.ts'
import { spaceForVolumes } from '../../store/disk/volume-space.ts'
import { Bodies } from '../../store/queue/bodies.ts'
import type { Reads } from '../../store/state/state.ts'
import type { FileKind } from './kind.ts'
import type { FileReplicator } from './replicator.ts'
import { inBlocks } from './stream.ts'

export const packsDirName = 'packs'

const graceMs = 15 * 60_000
/** Each write waits for another thread, which takes longer on a busy machine than the write. */
const writeBytes = 2 ** 20

type SnapshotPacks = Pick<StoredSnapshot, 'root' | 'packs'>

export class Packs implements Disposable {
  readonly dir: string
  readonly replicator: FileReplicator
  readonly #state: Reads
  readonly #damaged = new DamagedFiles()
  /** The packs of each `keep` in progress. */
  readonly #kept = new Set<ReadonlySet<string>>()
  /** Snapshots that are on their way into the log, by the id of their volume. */
  readonly #expected = new Map<string, SnapshotPacks & Pick<Volume, 'epoch'>>()
  /** When each pack lost its last snapshot, for as long as its grace period may last. */
  readonly #releasedMs = new Map<string, number>()
  readonly #startedMs = Date.now()
  #referenced: ReadonlySet<string> = new Set()
  #opened: Bodies | undefined

  constructor(dataDir: string, state: Reads, replicate: (kind: FileKind) => FileReplicator) {
    this.dir = resolve(dataDir, packsDirName)
    this.#state = state
    this.replicator = replicate(this.#kind())
  }

  /** A node without volumes never opens the directory. */
  get files(): Bodies {
    this.#opened ??= new Bodies(this.dir, hash => this.#isUsed(hash), this.#damaged)
    return this.#opened
  }

  /** Verifies a pack, and fetches it unless it is intact here. Rejects with `FndError`. */
  async ensure(hash: string): Promise<void> {
    await this.files.verify(hash, { isFull: true })
    await this.replicator.fetch(hash)
  }

  /** Resolves when a majority has the packs. Rejects with `FndError`. */
  async replicate(hashes: readonly string[]): Promise<void> {
    const added = hashes.filter(hash => !this.#isUsed(hash))
    using _ = this.keep(added)
    for (const hash of added) {
      await this.replicator.replicate(hash).catch(async error => {
        // If the peers have refused a damaged pack, the next snapshot must not use it.
        await this.files.verify(hash, { isFull: true })
        throw error
      })
    }
  }

  /** Protects packs from collection, here and on the voters, until it is disposed of. */
  keep(hashes: readonly string[]): Disposable {
    for (const hash of hashes) this.files.touch(hash)
    const held = new DisposableStack()
    const kept = new Set(hashes)
    this.#kept.add(kept)
    held.defer(() => void this.#kept.delete(kept))
    held.use(
      every(systemClock, 'keeping packs', graceMs / 3, async () => {
        for (const hash of hashes) await this.replicator.isOnMajority(hash)
      }),
    )
    return held
  }

  /** Protects the packs of a new snapshot, which may equal those of one that is being deleted. */
  expectSnapshot({ id, epoch, last }: Volume, { root, packs }: SnapshotPacks): void {
    if (root === last?.root) this.#expected.delete(id)
    else this.#expected.set(id, { root, packs, epoch })
  }

  /** Call it before and after snapshots are deleted. It reads the list of all packs. */
  trackReferences(): void {
    const nowMs = Date.now()
    const referenced = new Set(this.#state.volumePacks())
    for (const hash of this.#referenced.difference(referenced)) this.#releasedMs.set(hash, nowMs)
    this.#referenced = referenced
    for (const [hash, atMs] of this.#releasedMs) {
      if (referenced.has(hash) || nowMs - atMs > graceMs) this.#releasedMs.delete(hash)
    }
    const volumes = new Map(this.#state.volumes().map(one => [one.id, one]))
    for (const [id, { root, epoch }] of this.#expected) {
      const volume = volumes.get(id)
      if (volume?.epoch !== epoch || volume.last?.root === root) this.#expected.delete(id)
    }
  }

  /** Whether this node gains the pack's space as soon as no snapshot has it. */
  canFree(hash: string): boolean {
    if (this.#kept.values().some(kept => kept.has(hash))) return false
    if (this.#expected.values().some(({ packs }) => hash in packs)) return false
    return this.files.sizeOf(hash) !== undefined
  }

  /** About what `collectReleased` would free. */
  releasedBytes(): number {
    const hashes = [...this.#releasedMs.keys()].filter(hash => this.canFree(hash))
    return hashes.reduce((sum, hash) => sum + (this.files.sizeOf(hash) ?? 0), 0)
  }

  /**
   * Like `collect`, but the packs of deleted snapshots get no grace period. Any other unused pack,
   * and one that was touched after its release, may belong to a snapshot that is not recorded yet.
   */
  collectReleased(): Promise<void> {
    // Only another node can still record a snapshot that began before this process.
    const abandonedMs = this.#state.nodes().length <= 1 ? this.#startedMs : 0
    return this.files.collect(
      graceMs,
      (hash, touchedMs) =>
        touchedMs <= (this.#releasedMs.get(hash) ?? abandonedMs) && this.canFree(hash),
    )
  }

  /** The state must be current. */
  collect(): Promise<void> {
    return this.files.collect(graceMs)
  }

  [Symbol.dispose](): void {
    this.#opened?.[Symbol.dispose]()
  }

  #isUsed(hash: string): boolean {
    return this.#state.volumesOfPack(hash).length > 0
  }

  #kind(): FileKind {
    const state = this.#state
    return {
      name: 'pack',
      notFound: 'pack-not-found',
      lost: 'pack-damaged',
      unreachable: 'peer-unreachable',
      mayComeLater: false,
      isCheckedAtStart: false,
      damaged: this.#damaged,
      referenced: () => state.volumePacks(),
      isReferenced: hash => this.#isUsed(hash),
      verify: async (hash, effort) =>
        effort?.isFull ? this.files.verify(hash, effort) : undefined,
      describe: hash => `the file packs/${hash} of the volume ${state.volumesOfPack(hash)}`,
      stored: async () => (existsSync(this.dir) ? this.files.listStored() : new Set()),
      keep: hash => this.files.touch(hash),
      open: hash => {
        const bytes = this.files.sizeOf(hash)
        return bytes === undefined ? undefined : { bytes, chunks: this.files.read(hash) }
      },
      store: async (hash, { bytes, chunks }) => {
        if (spaceForVolumes(dirname(this.dir)).spareBytes < bytes) throw new FndError('disk-full')
        await this.files.put(inBlocks(chunks, Math.min(bytes, writeBytes)), bytes, file => {
          if (file.hash !== hash) throw new FndError('pack-damaged', { detail: hash })
        })
      },
      async dependents(hashes) {
        const names = new Set([...hashes].flatMap(hash => state.volumesOfPack(hash)))
        return Array.from(names, name => `a snapshot of the volume ${name}`)
      },
    }
  }
}
