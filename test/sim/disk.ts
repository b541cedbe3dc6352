/**
 * Simulates the disk of one node, whose contents outlive its processes. It holds the real log
 * (src/store/log), on a journal of sectors and on transactional records. Settled state survives a
 * kill, but a power loss may revert it as far as the last flush (SQLite's WAL with
 * `synchronous=NORMAL`).
 */
import type { CommittedEntry, Identity, LogWrite } from '../../src/raft/ports.ts'
import { firstRecords } from '../../src/store/log/records.ts'
import { applyWrite, dropBefore, emptyLog, type LogImage } from './image.ts'
import type { MachineImage, SimMachine } from './machine.ts'
import type { Prng } from './prng.ts'
import { type QueueImage, QueueMedium } from './queue-medium.ts'
import { RecordMedium } from './records.ts'
import { type RedisImage, RedisMedium } from './redis-medium.ts'
import { JournalMedium } from './sectors.ts'

/** Space that the log reserves, in bytes. */
export const freeBytesMin = 64 * 1024 * 1024

/** What a crash kept of the write and the transaction in progress. */
export interface CrashOutcome {
  readonly write: 'none' | 'torn' | 'whole'
  readonly transaction: 'none' | 'kept' | 'dropped'
}

export class SimDisk {
  readonly identity: Identity
  readonly journal: JournalMedium
  readonly records: RecordMedium
  /** What the log acknowledged, which a restart must find. */
  log: LogImage = emptyLog
  /** The log including a write in progress or of unknown outcome, which a restart may find. */
  pending: LogImage | undefined
  /** The log without a write that a kill left unflushed. It may return until a start succeeds. */
  flushedLog: LogImage | undefined
  readonly snapshots = new Map<string, MachineImage>()
  readonly queue = new QueueMedium()
  readonly queueSnapshots = new Map<string, QueueImage>()
  readonly redis = new RedisMedium()
  readonly redisSnapshots = new Map<string, RedisImage>()
  fullUntilMs = 0
  /** Space is low: enough for accepted entries, but new ones should be refused. */
  lowUntilMs = 0
  /** Only the log's transactions run out of space, as with a quota or a full map. */
  closedUntilMs = 0
  /** The state that survives a power loss, and the batches that survive only a kill. */
  floor: MachineImage
  batches: (readonly CommittedEntry[])[] = []

  constructor(identity: Identity, first: MachineImage, journalBytes: number) {
    this.identity = identity
    this.floor = first
    this.journal = new JournalMedium(journalBytes)
    this.records = new RecordMedium(firstRecords(identity, { index: 0, term: 0 }, 0))
  }

  get isDamaged(): boolean {
    return this.journal.isDamaged || this.records.isDamaged
  }

  /** Repairs damage that has not been noticed yet. */
  repair(): void {
    this.journal.repair()
    this.records.repair()
  }

  freeBytes(nowMs: number): number {
    if (nowMs < this.fullUntilMs) return 0
    return nowMs < this.lowUntilMs ? freeBytesMin / 2 : 2 * freeBytesMin
  }

  isFullForLog(nowMs: number): boolean {
    return nowMs < Math.max(this.fullUntilMs, this.closedUntilMs)
  }

  begin(write: LogWrite): void {
    this.pending = applyWrite(this.log, write)
  }

  /** Records that the log acknowledged the pending write. */
  acknowledged(firstIndex: number): void {
    this.recordContents(this.pending ?? this.log, firstIndex)
  }

  /** Records what the log holds, from `firstIndex` on. */
  recordContents(image: LogImage, firstIndex: number): void {
    this.log = dropBefore(image, firstIndex)
    this.pending = undefined
  }

  /** Returns a state machine in the state that a restart would find. */
  restore(make: (image: MachineImage) => SimMachine): SimMachine {
    const machine = make(this.floor)
    for (const batch of this.batches) machine.apply(batch)
    return machine
  }

  /** Simulates a process crash, and with `isPowerLoss` a crash of the machine. */
  crash(prng: Prng, isPowerLoss: boolean): CrashOutcome {
    const outcome = {
      write: this.journal.crash(prng, isPowerLoss),
      transaction: this.records.crash(prng),
    }
    if (this.queue.isWriting) this.queue.crash(prng)
    this.redis.crash(prng)
    // Data that survived a power loss has reached the disk.
    if (isPowerLoss) this.batches = this.batches.slice(0, prng.below(this.batches.length + 1))
    return outcome
  }

  /** Marks the first `count` batches, which led to `image`, as flushed. */
  markFlushed(image: MachineImage, count: number): void {
    this.floor = image
    this.batches.splice(0, count)
  }

  flushed(machine: SimMachine): void {
    this.floor = machine.image()
    this.batches = []
  }
}
