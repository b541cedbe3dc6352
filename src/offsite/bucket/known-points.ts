/**
 * What earlier surveys have read of the points, which never change. Stores charge for downloads or
 * cap them, so each point is read only once. Pure.
 */
import type { StoredObject } from './repository.ts'

/** What a survey needs to know of a point. */
export interface PointContents {
  /** The size of its files. */
  readonly bytes: number
  readonly incompleteApps: readonly string[]
  readonly objects: readonly StoredObject[]
}

/** Neighbouring points share most objects, so an entry has only its differences. */
export interface KnownPoint extends Omit<PointContents, 'objects'> {
  readonly name: string
  /** The size with which the store listed it. */
  readonly listedBytes: number | undefined
  readonly added: readonly StoredObject[]
  readonly removed: readonly string[]
}

export class KnownPointsWriter {
  readonly points: KnownPoint[] = []
  #previous = new Map<string, number>()

  add(name: string, listedBytes: number | undefined, { objects, ...rest }: PointContents): void {
    const previous = this.#previous
    const present = new Map(objects.map(one => [one.name, one.bytes]))
    const added = objects.filter(one => previous.get(one.name) !== one.bytes)
    const removed = [...previous.keys().filter(one => !present.has(one))]
    this.points.push({ ...rest, name, listedBytes, added, removed })
    this.#previous = present
  }
}

export class KnownPointsReader {
  readonly #points: readonly KnownPoint[]
  readonly #objects = new Map<string, StoredObject>()
  #appliedCount = 0

  constructor(points: readonly KnownPoint[]) {
    this.#points = points
  }

  /**
   * Must be called for older points first. Undefined if the point has to be read, because it is new
   * or the store no longer lists it with the same size.
   */
  find(name: string, listedBytes: number | undefined): PointContents | undefined {
    const at = this.#points.findIndex(one => one.name === name)
    const known = this.#points[at]
    if (known === undefined || at < this.#appliedCount) return undefined
    if (listedBytes === undefined || listedBytes !== known.listedBytes) return undefined
    for (const { added, removed } of this.#points.slice(this.#appliedCount, at + 1)) {
      for (const one of removed) this.#objects.delete(one)
      for (const one of added) this.#objects.set(one.name, one)
    }
    this.#appliedCount = at + 1
    const { bytes, incompleteApps } = known
    return { bytes, incompleteApps, objects: [...this.#objects.values()] }
  }
}
