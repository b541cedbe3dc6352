/**
 * The queue of one node: that of the product, over records that change together on a disk that
 * takes its time. A crash keeps the transaction under way or not, and what is only in memory goes,
 * so that the queue is behind the state at almost every start.
 */
import { FndError } from '../../src/errors.ts'
import { catchUp, Machines } from '../../src/store/machine.ts'
import { QueueDb } from '../../src/store/queue/db.ts'
import type { QueueRecords, RecordWrite } from '../../src/store/queue/ports.ts'
import { QueueReads } from '../../src/store/queue/reads.ts'
import { SortedKeys } from '../../src/store/queue/sorted-keys.ts'
import type { Process } from './clock.ts'
import type { SimDisk } from './disk.ts'
import type { DurableMachine } from './durable.ts'
import type { SimLog } from './log.ts'
import type { Prng } from './prng.ts'
import type { World } from './world.ts'

const writeMeanMs = 3
const installMeanMs = 20

export type QueueImage = ReadonlyMap<string, Uint8Array>

/** What is on the disk, and the transaction that is under way. */
export class QueueMedium {
  rows = new Map<string, Uint8Array>()
  sorted = new SortedKeys()
  #pending: RecordWrite | undefined
  /** Entries up to this index survive a crash. */
  durableIndex = 0

  get isWriting(): boolean {
    return this.#pending !== undefined
  }

  begin(change: RecordWrite): void {
    this.#pending = change
  }

  commit(): void {
    const { removed = [], put = [] } = this.#pending ?? {}
    this.#pending = undefined
    for (const key of removed) if (this.rows.delete(key)) this.sorted.remove(key)
    for (const [key, record] of put) {
      if (!this.rows.has(key)) this.sorted.add(key)
      this.rows.set(key, record)
    }
    this.#look()
  }

  crash(prng: Prng): void {
    if (prng.chance(0.5)) this.commit()
    this.#pending = undefined
  }

  replace(image: QueueImage): void {
    this.#pending = undefined
    this.rows = new Map(image)
    this.sorted = new SortedKeys()
    for (const key of image.keys()) this.sorted.add(key)
    this.#look()
  }

  #look(): void {
    const write = () => {
      throw new Error('whoever only looks does not write')
    }
    const records = { get: (key: string) => this.rows.get(key), keys: () => [], write }
    const scheduler = { monotonicMs: () => 0, soon: write, after: write }
    const db = new QueueDb({ records: { ...records, close: async () => undefined }, scheduler })
    this.durableIndex = db.appliedIndex
  }
}

export interface QueueContext {
  readonly world: World
  readonly disk: SimDisk
  readonly process: Process
  readonly prng: Prng
  readonly failpoint: (where: string) => void
}

export class SimQueue implements QueueRecords {
  readonly db: QueueDb
  readonly queue: QueueReads
  readonly #context: QueueContext
  readonly #medium: QueueMedium

  constructor(context: QueueContext) {
    const { disk, process, prng } = context
    this.#context = context
    this.#medium = disk.queue
    const [rowsMax, entriesMax] = [prng.pick([1, 10, 100]), prng.pick([1, 10, 100])]
    const limits = { rowsMax, entriesMax, heldFactor: prng.pick([10, 50]), retryMs: 50 }
    this.db = new QueueDb({ records: this, scheduler: process, limits })
    this.queue = new QueueReads(this.db)
  }

  get(key: string): Uint8Array | undefined {
    return this.#medium.rows.get(key)
  }

  keys(from: string, start: string, max: number): readonly string[] {
    const found: string[] = []
    for (let at = from; found.length < max; ) {
      const key = this.#medium.sorted.next(at)
      if (key?.startsWith(start) !== true) return found
      found.push(key)
      at = `${key} `
    }
    return found
  }

  write(change: RecordWrite, done: (error: FndError | undefined) => void): void {
    const { world, disk, process, prng, failpoint } = this.#context
    failpoint('before a transaction of the queue')
    if (disk.isFullForLog(world.nowMs)) {
      world.count('fault: no room for the queue')
      return void process.after(1, () => done(new FndError('disk-full')))
    }
    this.#medium.begin(change)
    process.after(prng.exponential(writeMeanMs), () => {
      failpoint('during a transaction of the queue')
      this.#medium.commit()
      world.count('branch: queue written')
      done(undefined)
    })
  }

  async close(): Promise<void> {}

  /** What a start does before it makes the member (src/store/replica.ts). */
  join(machine: DurableMachine, log: SimLog): Machines {
    const { world, disk } = this.#context
    const staged = disk.queueSnapshots.get(log.installing)
    const index = disk.snapshots.get(log.installing)?.index ?? 0
    if (staged !== undefined && index > this.db.appliedIndex) this.#become(staged)
    if (this.db.appliedIndex < machine.appliedIndex) {
      world.count('branch: queue behind the state at a start')
    }
    if (this.db.appliedIndex > machine.appliedIndex) {
      world.count('branch: queue ahead of the state at a start')
    }
    catchUp(log, this.db, machine.appliedIndex)
    return new Machines(machine, this.db, (name, done) => this.#install(name, done))
  }

  /** As of now, or a little later. */
  copy(done: (image: QueueImage) => void): void {
    this.db.whenDurable(() => done(new Map(this.#medium.rows)))
  }

  #install(name: string, done: (error: Error | undefined) => void): void {
    const { world, disk, process, prng } = this.#context
    const image = disk.queueSnapshots.get(name) ?? new Map()
    if (image.size === 0) world.count('branch: queue installed that was never written')
    const index = disk.snapshots.get(name)?.index ?? 0
    if (this.db.appliedIndex >= index) return this.db.whenDurable(done)
    // Nothing may be under way in what is replaced.
    this.db.flush(() => {
      process.after(prng.exponential(installMeanMs), () => {
        this.#become(image)
        world.count('branch: queue installed')
        done(undefined)
      })
    })
  }

  #become(image: QueueImage): void {
    this.#context.failpoint('before an install of the queue')
    this.db.detach()
    this.#medium.replace(image)
    this.db.become(this)
    this.#context.failpoint('after an install of the queue')
  }
}
