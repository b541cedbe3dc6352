/** Writes one point: the objects that the bucket lacks, and then their list. */
import { assert, FndError } from '../../base/errors.ts'
import type { StoredSnapshot } from '../../model/volumes/volume.ts'
import { type BackupFile, type BackupHead, gapsOf } from '../../store/snapshot/backup.ts'
import { nameObject, namePoint, type PointName, parseObject } from './names.ts'
import { requireOwner } from './ownership.ts'
import {
  laneCount,
  objectsOf,
  type Point,
  type Repository,
  type StoredObject,
} from './repository.ts'
import { unlessLocked } from './s3.ts'

/** What the bucket already has. */
export interface Base {
  /** The newest point, if it has all its objects. */
  readonly point: SavedPoint | undefined
  readonly head: BackupHead | undefined
  readonly volumes: Readonly<Record<string, StoredSnapshot>>
  /** The hashes of the newest point's files that need not be read. */
  readonly intact: ReadonlySet<string>
}

export interface SavedPoint {
  readonly name: string
  readonly fingerprint: string
  readonly gaps: readonly string[]
}

export class PointWriter {
  readonly base: Base
  /** The names of the objects that it has written. */
  readonly uploaded = new Set<string>()
  readonly #repository: Repository
  readonly #number: number
  readonly #newest: Point | undefined
  /** The sizes of the objects that are in the bucket or on their way, without the damaged ones. */
  readonly #stored: Map<string, number>
  /** The names of the base's objects, by id. */
  readonly #inherited = new Map<string | undefined, string>()
  readonly #files = new Map<string, readonly StoredObject[]>()
  readonly #packed: string[] = []
  /** One that has failed stays, so that `flush` rejects. */
  readonly #uploads = new Set<Promise<void>>()
  #pieces: StoredObject[] = []
  #hasher = new Bun.CryptoHasher('sha256')

  static async open(
    repository: Repository,
    clusterId: string,
    damaged: readonly string[],
  ): Promise<PointWriter> {
    await requireOwner(repository, clusterId)
    const points = await repository.listPoints()
    const stored = await repository.bucket.list('objects/')
    let number = (points.at(-1)?.number ?? 0) + 1
    // Numbers must not go back if someone has deleted points.
    for (const name of stored.keys()) number = Math.max(number, parseObject(name)?.number ?? 0)
    for (const name of damaged) stored.delete(name)
    return new PointWriter(
      repository,
      number,
      stored,
      await repository.readNewest(points.slice(-1)),
    )
  }

  private constructor(
    repository: Repository,
    number: number,
    stored: Map<string, number>,
    newest: (Point & PointName) | undefined,
  ) {
    this.#repository = repository
    this.#number = number
    this.#stored = stored
    this.#newest = newest
    for (const { name, bytes } of newest ? objectsOf(newest) : []) {
      this.#inherited.set(parseObject(name)?.id, name)
      if (stored.get(name) !== bytes) stored.delete(name)
    }
    for (const [sha256, objects] of Object.entries(newest?.objects ?? {})) {
      if (objects.every(({ name }) => stored.has(name))) this.#files.set(sha256, objects)
    }
    const intact = new Set(this.#files.keys())
    const point = newest?.head.files.every(({ sha256 }) => intact.has(sha256))
      ? { name: newest.name, fingerprint: newest.fingerprint, gaps: gapsOf(newest.head) }
      : undefined
    // A packed file's objects are no pieces, and must not stand in for those of a plain file.
    for (const { path, sha256 } of newest?.head.files ?? [])
      if (newest?.packed?.includes(path)) intact.delete(sha256)
    this.base = { point, head: newest?.head, volumes: newest?.volumes ?? {}, intact }
  }

  /** Whether an object of the newest point is intact. */
  has({ name }: StoredObject): boolean {
    return this.#stored.has(name)
  }

  /** The objects of that file in the newest point; none unless it is packed. */
  packedObjectsOf(path: string): readonly StoredObject[] {
    const { head, objects, packed } = this.#newest ?? {}
    const file = packed?.includes(path) ? head?.files.find(one => one.path === path) : undefined
    return (file && objects?.[file.sha256]) ?? []
  }

  addPackedFile({ path, sha256 }: BackupFile, objects: readonly StoredObject[]): void {
    this.#packed.push(path)
    this.#files.set(sha256, objects)
  }

  /** Adds the next piece of a file. Resolves when there is room for another. */
  async addPiece(content: Uint8Array): Promise<void> {
    this.#hasher.update(content)
    this.#pieces.push(await this.addObject(content))
  }

  /** Starts the upload unless the bucket has it. Resolves when there is room for another. */
  async addObject(content: Uint8Array): Promise<StoredObject> {
    const { bucket, cipher } = this.#repository
    const id = cipher.idOf(content)
    const inherited = await this.#inherit(id, content)
    if (inherited !== undefined) return inherited
    const name = nameObject(id, this.#number)
    const encrypted = cipher.encrypt(name, content)
    const object = { name, bytes: encrypted.length }
    // Some stores keep the beginning of an interrupted upload, so the name alone is not enough.
    if (this.#stored.get(name) === object.bytes) return object
    this.#stored.set(name, object.bytes)
    const upload: Promise<void> = bucket.put(name, encrypted).then(() => {
      this.uploaded.add(name)
      this.#uploads.delete(upload)
    })
    upload.catch(() => undefined)
    this.#uploads.add(upload)
    while (this.#uploads.size >= laneCount) await Promise.race(this.#uploads)
    return object
  }

  /** A lost object gets its old name again if the bucket allows it, which repairs older points. */
  async #inherit(id: string, content: Uint8Array): Promise<StoredObject | undefined> {
    const { bucket, cipher } = this.#repository
    const name = this.#inherited.get(id)
    if (name === undefined) return undefined
    const bytes = this.#stored.get(name)
    if (bytes !== undefined) return { name, bytes }
    const encrypted = cipher.encrypt(name, content)
    if (!(await unlessLocked(bucket.put(name, encrypted)))) return undefined
    this.#stored.set(name, encrypted.length)
    this.uploaded.add(name)
    return { name, bytes: encrypted.length }
  }

  /** Throws `FndError` unless the pieces since the last file are this one. */
  endFile({ path, sha256 }: BackupFile): void {
    if (this.#hasher.digest('hex') !== sha256) {
      throw new FndError('backup-failed', {
        detail: `${path} on this node does not match its hash`,
      })
    }
    this.#files.set(sha256, this.#pieces)
    this.#pieces = []
    this.#hasher = new Bun.CryptoHasher('sha256')
  }

  /** Resolves when the store lists every object. One may vanish during a long upload. */
  async flush(head: BackupHead): Promise<void> {
    const { bucket } = this.#repository
    await Promise.all(this.#uploads)
    const stored = await bucket.list('objects/')
    const objects = head.files.flatMap(file => this.#objectsOf(file))
    const lost = objects.find(({ name, bytes }) => stored.get(name) !== bytes)
    if (lost === undefined) return
    throw new FndError('offsite-failed', { message: `${bucket.url} has not kept ${lost.name}` })
  }

  /** Makes the point visible, and returns its name. */
  async commit(described: Pick<Point, 'head' | 'fingerprint' | 'volumes'>): Promise<string> {
    assert(this.#uploads.size === 0, 'a point follows its objects')
    const { head } = described
    const { name } = namePoint(this.#number, head.createdMs, gapsOf(head).length === 0)
    const objects = Object.fromEntries(head.files.map(file => [file.sha256, this.#objectsOf(file)]))
    const point: Point = { ...described, format: 2, objects, packed: this.#packed }
    await requireOwner(this.#repository, head.clusterId)
    await this.#repository.writeJson(name, point)
    return name
  }

  #objectsOf({ sha256 }: BackupFile): readonly StoredObject[] {
    const objects = this.#files.get(sha256)
    assert(objects !== undefined, 'every file of a point has been added')
    return objects
  }
}
