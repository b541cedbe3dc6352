/** Chooses the uids of instances and volumes. Each also serves as a gid. */
import { statSync } from 'node:fs'
import { assert } from '../../base/errors.ts'
import { readOrEmpty } from '../../linux/own-cgroups.ts'

/** The texts of `uid_map` and `gid_map` (user_namespaces(7)). */
export type IdMaps = readonly string[]

interface Span {
  readonly first: number
  readonly count: number
}

interface Layout {
  readonly instances: Span
  readonly volumes: Span
}

const blockSize = 65_536
const blockCount = 4096
/** Ids that hosts do not use. */
const wide: Layout = {
  instances: { first: 0x6000_0000, count: blockCount * blockSize },
  volumes: { first: 0x7000_0000, count: 2 ** 24 },
}
/** For containers with 65,536 ids: the last ones that `useradd` would give out. */
const narrow: Layout = {
  instances: { first: 50_000, count: 8000 },
  volumes: { first: 58_000, count: 2000 },
}
const allIds: Span = { first: 0, count: 2 ** 32 - 1 }
const initialPidNamespace = 0xefff_fffc

/** A kernel without user namespaces has no such files. */
export function readIdMaps(): IdMaps {
  return ['uid_map', 'gid_map'].map(name => readOrEmpty(`/proc/self/${name}`)).filter(Boolean)
}

function isMapped(maps: IdMaps, { first, count }: Span): boolean {
  const overlap = (line: string): number => {
    const [start = 0, , length = 0] = line.trim().split(/ +/).map(Number)
    return Math.max(0, Math.min(start + length, first + count) - Math.max(start, first))
  }
  return maps.every(map => map.split('\n').reduce((sum, line) => sum + overlap(line), 0) === count)
}

function layoutFor(maps: IdMaps): Layout | undefined {
  return [wide, narrow].find(one => isMapped(maps, one.instances) && isMapped(maps, one.volumes))
}

export function hasIds(maps: IdMaps): boolean {
  return layoutFor(maps) !== undefined
}

/** Whether the uid is one of those that any fnd on this host gives to instances and volumes. */
export function isAppUid(uid: number, maps: IdMaps): boolean {
  const spans: Span[] = Object.values(layoutFor(maps) ?? {})
  return spans.some(({ first, count }) => uid >= first && uid < first + count)
}

export function isUserNamespace(maps: IdMaps): boolean {
  return !isMapped(maps, allIds)
}

/**
 * Containers of one image have the same data directory, and the kernel limits a uid's processes
 * across all of them. Their pid namespaces tell them apart.
 */
export function ownBlock(dataDirHash: number): number {
  const namespace = statSync('/proc/self/ns/pid', { throwIfNoEntry: false })?.ino
  const offset = namespace === undefined ? 0 : namespace - initialPidNamespace
  return (dataDirHash + offset) & (blockCount - 1)
}

/** Allocates one uid for each running instance. */
export class UidRange {
  readonly first: number
  readonly count: number
  /** Whether every process with one of these uids is an instance, and no user's. */
  readonly isExclusive: boolean
  readonly #volumes: Span
  readonly #taken = new Set<number>()
  /** The name of the volume that has each uid. */
  readonly #volumeNames = new Map<number, string>()
  #next: number

  /** `block` (0 to 4095) nearly always keeps two fnd servers on one host apart. */
  constructor(block: number, maps: IdMaps) {
    assert(block >= 0 && block < blockCount, 'the block lies within the uids of instances')
    const layout = layoutFor(maps) ?? wide
    const { first, count } = layout.instances
    this.isExclusive = layout === wide
    this.#volumes = layout.volumes
    this.#next = first + ((block * blockSize) % count)
    this.first = this.isExclusive ? this.#next : first
    this.count = this.isExclusive ? blockSize : count
  }

  /**
   * The firewall knows an app by its uids, so the second of two volumes whose names have the same
   * hash gets another one. Its files change their owner when it is mounted.
   */
  ofVolume(name: string): number {
    const { first, count } = this.#volumes
    for (let step = 0; ; step++) {
      assert(step < count, 'there are fewer volumes than uids')
      const uid = first + ((Bun.hash.crc32(name) + step) % count)
      if ((this.#volumeNames.get(uid) ?? name) !== name) continue
      this.#volumeNames.set(uid, name)
      return uid
    }
  }

  /** Allocates round-robin, so that a leftover file does not soon belong to a new instance. */
  take(): number {
    assert(this.#taken.size < this.count, 'there are fewer instances than uids')
    while (this.#taken.has(this.#next)) this.#advance()
    const uid = this.#next
    this.#taken.add(uid)
    this.#advance()
    return uid
  }

  release(uid: number): void {
    this.#taken.delete(uid)
  }

  #advance(): void {
    this.#next += 1
    if (this.#next === this.first + this.count) this.#next = this.first
  }
}
