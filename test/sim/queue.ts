/**
 * Runs a node's real queue on transactional records with simulated latency. A crash may or may not
 * keep the transaction in progress, and loses what is only in memory, so the queue is behind the
 * state at almost every restart.
 */
import { FndError } from '../../src/base/errors.ts'
import { catchUp, type Secondary } from '../../src/store/machine.ts'
import { QueueDb } from '../../src/store/queue/db.ts'
import type { QueueRecords, RecordWrite } from '../../src/store/queue/ports.ts'
import { QueueReads } from '../../src/store/queue/reads.ts'
import type { Process } from './clock.ts'
import type { SimDisk } from './disk.ts'
import type { DurableMachine } from './durable.ts'
import type { SimLog } from './log.ts'
import type { Prng } from './prng.ts'
import type { QueueImage, QueueMedium } from './queue-medium.ts'
import type { World } from './world.ts'

const writeMeanMs = 3
const installMeanMs = 20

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
    for (let at = from; found.length < max;) {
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

  /** Mirrors the startup before the member is created (src/store/replica.ts). */
  join(machine: DurableMachine, log: SimLog): Secondary {
    const { world, disk } = this.#context
    const staged = disk.queueSnapshots.get(log.installing)
    const index = disk.snapshots.get(log.installing)?.index ?? 0
    if (staged !== undefined && index > this.db.appliedIndex) this.#restore(staged)
    if (this.db.appliedIndex < machine.appliedIndex) {
      world.count('branch: queue behind the state at a start')
    }
    if (this.db.appliedIndex > machine.appliedIndex) {
      world.count('branch: queue ahead of the state at a start')
    }
    catchUp(log, this.db, machine.appliedIndex)
    return { db: this.db, install: (name, done) => this.#install(name, done) }
  }

  /** Copies the queue as of now, or slightly later. */
  copy(done: (image: QueueImage) => void): void {
    this.db.whenDurable(() => done(new Map(this.#medium.rows)))
  }

  #install(name: string, done: (error: Error | undefined) => void): void {
    const { world, disk, process, prng } = this.#context
    const image = disk.queueSnapshots.get(name) ?? new Map()
    if (image.size === 0) world.count('branch: queue installed that was never written')
    const index = disk.snapshots.get(name)?.index ?? 0
    if (this.db.appliedIndex >= index) return this.db.whenDurable(done)
    // No write may be in progress in the queue that is replaced.
    this.db.flush(() => {
      process.after(prng.exponential(installMeanMs), () => {
        this.#restore(image)
        world.count('branch: queue installed')
        done(undefined)
      })
    })
  }

  #restore(image: QueueImage): void {
    this.#context.failpoint('before an install of the queue')
    this.db.detach()
    this.#medium.replace(image)
    this.db.attach(this)
    this.#context.failpoint('after an install of the queue')
  }
}
