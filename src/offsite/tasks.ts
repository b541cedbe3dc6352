/** The steps of one job, which its thread runs one after the other. */
import { assert } from '../base/errors.ts'
import type { BackupFile, BackupHead } from '../store/snapshot/backup.ts'
import { manualFolder, nameManualMark, ownerName, parsePoints } from './bucket/names.ts'
import { releasePoints, requireOwner } from './bucket/ownership.ts'
import { prune } from './bucket/prune.ts'
import { mapAhead, type Repository } from './bucket/repository.ts'
import { type Expectations, type Inventory, type Survey, surveyBucket } from './bucket/survey.ts'
import { type Base, PointWriter } from './bucket/writer.ts'
import { type FileRange, pieceBytesMax, piecesOfRange } from './pieces.ts'
import { type StateFile, uploadStateFile } from './state/upload.ts'

export class BucketTasks {
  readonly #repository: Repository
  #opened: PointWriter | undefined
  #survey: Survey | undefined

  constructor(repository: Repository) {
    this.#repository = repository
  }

  async begin(clusterId: string, damaged: readonly string[]): Promise<Base> {
    this.#opened = await PointWriter.open(this.#repository, clusterId, damaged)
    return this.#opened.base
  }

  addPiece(content: Uint8Array): Promise<void> {
    return this.#writer.addPiece(content)
  }

  async addRange(range: FileRange): Promise<void> {
    for await (const piece of piecesOfRange(range)) await this.#writer.addPiece(piece)
    // Each piece leaves several large buffers, which the collector would let pile up.
    if (range.end - range.start > pieceBytesMax) Bun.gc(true)
  }

  async addStateFile(file: StateFile): Promise<BackupFile> {
    const saved = await uploadStateFile(this.#repository, this.#writer, file)
    if (saved.bytes > pieceBytesMax) Bun.gc(true)
    return saved
  }

  endFile(file: BackupFile): void {
    this.#writer.endFile(file)
  }

  flush(head: BackupHead): Promise<void> {
    return this.#writer.flush(head)
  }

  commit(described: Parameters<PointWriter['commit']>[0]): Promise<string> {
    return this.#writer.commit(described)
  }

  /** Resolves with false if the point was manual already. */
  async markManual(pointName: string): Promise<boolean> {
    const name = nameManualMark(parsePoints([pointName])[0]?.number ?? 0)
    if ((await this.#repository.bucket.list(manualFolder)).has(name)) return false
    await this.#repository.writeJson(name, {})
    return true
  }

  release(clusterId: string): Promise<void> {
    return releasePoints(this.#repository, clusterId)
  }

  /** `known` is the result of `knownPoints` after an earlier survey. */
  async survey(expected: Expectations, known = '[]'): Promise<Inventory> {
    const damaged = expected.damaged.filter(name => !this.#opened?.uploaded.has(name))
    this.#survey = await surveyBucket(this.#repository, { ...expected, damaged }, JSON.parse(known))
    return this.#survey.inventory
  }

  /** A text passes between threads much faster than many small objects. */
  knownPoints(): string {
    return JSON.stringify(this.#survey?.known ?? [])
  }

  async prune(clusterId: string): Promise<number> {
    assert(this.#survey !== undefined, 'pruning follows a survey')
    await requireOwner(this.#repository, clusterId)
    return prune(this.#repository, this.#survey)
  }

  usedObjects(): [name: string, bytes: number][] {
    return [...(this.#survey?.used ?? [])]
  }

  async findUnreadable(names: readonly string[]): Promise<string[]> {
    const checks = mapAhead(names, async name =>
      typeof (await this.#repository.read(name)) === 'string' ? [name] : [],
    )
    return (await Array.fromAsync(checks)).flat()
  }

  async findUnreadableOwner(): Promise<string[]> {
    return typeof (await this.#repository.readOwner()) === 'string' ? [ownerName] : []
  }

  get #writer(): PointWriter {
    assert(this.#opened !== undefined, 'a point has been begun')
    return this.#opened
  }
}
