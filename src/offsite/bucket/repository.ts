/** The encrypted contents of a prefix: its owner, points and objects. */
import { FndError } from '../../base/errors.ts'
import type { StoredSnapshot } from '../../model/volumes/volume.ts'
import type { BackupHead } from '../../store/snapshot/backup.ts'
import { Cipher } from './cipher.ts'
import { ownerName, type PointName, parsePoints } from './names.ts'
import { type Bucket, unlessLocked } from './s3.ts'

/** Format 2 has `packed` files. */
const pointFormats = [1, 2]
/** Requests at a time. */
export const laneCount = 4

export interface StoredObject {
  readonly name: string
  /** The object's size in the bucket. */
  readonly bytes: number
}

export interface Point {
  readonly format: number
  readonly head: BackupHead
  /** Equal for equal data. Empty if the data changed while the backup was taken. */
  readonly fingerprint: string
  /** The pieces of each file, by its SHA-256. */
  readonly objects: Readonly<Record<string, readonly StoredObject[]>>
  /** The paths of the files whose objects are an index and its packs: see `state/packing.ts`. */
  readonly packed?: readonly string[]
  /** The snapshot of each volume, by its id. Release 0.5.0 did not record it. */
  readonly volumes?: Readonly<Record<string, StoredSnapshot>>
}

/** The cluster that may write and prune. Release 0.5.0 recorded only its id. */
export interface Owner {
  readonly clusterId: string
  /** When it took the prefix from another cluster. */
  readonly claimedMs?: number
  /** The earlier owners that have the same apps, because one was restored from another. */
  readonly replaces?: readonly string[]
  /** The numbers of the points that stay until an operator releases them. */
  readonly protects?: readonly number[]
}

export type Unreadable = 'missing' | 'damaged'

export class Repository {
  readonly bucket: Bucket
  readonly cipher: Cipher

  constructor(bucket: Bucket, key: string) {
    this.bucket = bucket
    this.cipher = new Cipher(key)
  }

  /** Oldest first, with the incomplete ones. */
  async listPoints(): Promise<PointName[]> {
    return parsePoints((await this.bucket.list('points/')).keys())
  }

  async read(name: string): Promise<Buffer | Unreadable> {
    // The object is read twice, because it may have been damaged only in transit.
    for (let attempt = 0; attempt < 2; attempt++) {
      const stored = await this.bucket.get(name)
      if (stored === undefined) return 'missing'
      const content = this.cipher.decrypt(name, stored)
      if (content !== undefined) return content
    }
    return 'damaged'
  }

  async readPoint(name: string): Promise<Point | Unreadable> {
    const point = await this.#readJson<Point>(name)
    if (typeof point === 'string' || pointFormats.includes(point.format)) return point
    const message = `${name} in ${this.bucket.url} is from a newer fnd; upgrade this one`
    throw new FndError('offsite-refused', { message })
  }

  async readOwner(): Promise<Owner | Unreadable> {
    const { name, stored } = await this.#findLastClaim()
    if (stored === undefined) return 'missing'
    const content = this.cipher.decrypt(name, stored)
    return content === undefined ? this.#readJson(name) : JSON.parse(String(content))
  }

  async writeOwner(owner: Owner): Promise<void> {
    if (await unlessLocked(this.writeJson(ownerName, owner))) return
    await this.writeJson((await this.#findLastClaim()).nextName, owner)
  }

  /**
   * A lock does not let `owner` be overwritten, so each claim then gets a name from the one before
   * it. A new `owner` begins a new chain.
   */
  async #findLastClaim() {
    let name = ownerName
    let stored = await this.bucket.get(name)
    while (stored !== undefined) {
      const nextName = `owners/${this.cipher.idOf(stored)}`
      const next = await this.bucket.get(nextName)
      if (next === undefined) return { name, stored, nextName }
      name = nextName
      stored = next
    }
    return { name, stored, nextName: name }
  }

  writeJson(name: string, value: object): Promise<void> {
    return this.bucket.put(name, this.cipher.encrypt(name, Buffer.from(JSON.stringify(value))))
  }

  /** The newest of the points that can be read. */
  async readNewest(points: readonly PointName[]): Promise<(Point & PointName) | undefined> {
    for (const listed of points.toReversed()) {
      const point = await this.readPoint(listed.name)
      if (typeof point !== 'string') return { ...point, ...listed }
    }
    return undefined
  }

  /** A key that decrypts anything is the right one, and what it does not decrypt is damaged. */
  async requireRightKey(points: readonly PointName[]): Promise<void> {
    const owner = await this.readOwner()
    if (typeof owner !== 'string' || (owner === 'missing' && points.length === 0)) return
    if ((await this.readNewest(points)) !== undefined) return
    throw new FndError('offsite-refused', {
      message: `the key does not decrypt the backups in ${this.bucket.url}; use the key file with which they were made, or another prefix`,
    })
  }

  async #readJson<T extends object>(name: string): Promise<T | Unreadable> {
    const content = await this.read(name)
    return typeof content === 'string' ? content : JSON.parse(String(content))
  }
}

export function objectsOf(point: Point): StoredObject[] {
  return Object.values(point.objects).flat()
}

/** Yields the results in order, while the next few are already on their way. */
export async function* mapAhead<T, R>(
  items: Iterable<T>,
  task: (item: T) => Promise<R>,
): AsyncGenerator<R, undefined> {
  const running: Promise<R>[] = []
  for (const item of items) {
    const result = task(item)
    // A failure is thrown when its result is yielded.
    result.catch(() => undefined)
    running.push(result)
    if (running.length === laneCount) yield* running.splice(0, 1)
  }
  yield* running
}
