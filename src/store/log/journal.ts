/**
 * The log's write-ahead journal: two preallocated files, so that a write is a few consecutive
 * sectors and one flush. They alternate: while one is checkpointed into LMDB the other is written,
 * and a checkpointed file is overwritten (log.ts).
 */
import { assert } from '../../base/errors.ts'
import {
  encodeSectors,
  type JournalScan,
  type JournalWrite,
  type SectorBuffer,
  scanJournal,
  sectorBuffer,
  sectorBytes,
  sectorCount,
} from './journal-sectors.ts'
import type { JournalFiles, WriteCallback } from './ports.ts'

/** Size of each file: one checkpoint of a few milliseconds per few thousand small writes. */
export const journalBytes = 2 * 1024 * 1024
/** 1/32 of each file is reserved for votes, for when LMDB has no space. */
const reserveShare = 32
/** A write larger than a quarter of a file goes straight to LMDB. */
const largeShare = 4

export interface OpenJournal {
  readonly journal: Journal
  readonly writes: readonly JournalWrite[]
}

export class Journal {
  readonly #files: JournalFiles
  /** Buffer of the current write. */
  readonly #buffer: SectorBuffer
  /** Number of the last write in each file. */
  readonly #last: [number, number]
  readonly #fileSectors: number
  #checkpointed: number
  #number: number
  #active: 0 | 1 = 0
  /** The next sector of the active file. */
  #at = 0

  /** Also returns the writes after `checkpointed`, the last one in LMDB. Throws `StartError`. */
  static open(files: JournalFiles, checkpointed: number): OpenJournal {
    const scan = scanJournal(files.read(), checkpointed)
    return { journal: new Journal(files, checkpointed, scan), writes: scan.writes }
  }

  private constructor(files: JournalFiles, checkpointed: number, { lastNumber }: JournalScan) {
    this.#files = files
    this.#fileSectors = files.fileBytes / sectorBytes
    const bufferBytes = (sectorCount(files.fileBytes / largeShare) + 1) * sectorBytes
    this.#buffer = sectorBuffer(files.memory(bufferBytes))
    this.#checkpointed = checkpointed
    this.#number = lastNumber
    // Nothing may follow a torn write, so both files count as full until the next checkpoint.
    this.#last = [lastNumber, lastNumber]
    if (lastNumber === checkpointed) return
    this.#at = this.#fileSectors
    // The previous process may have died before its flush. Its writes count from now on, even while
    // LMDB has no space for them.
    files.flush()
  }

  /** Number of the last write. */
  get number(): number {
    return this.#number
  }

  get isCheckpointed(): boolean {
    return this.#checkpointed === this.#number
  }

  /** Whether a write of `length` bytes should bypass the journal. */
  isLarge(length: number): boolean {
    return length > (this.#fileSectors * sectorBytes) / largeShare
  }

  /** Whether the active file has space for `length` bytes. */
  fits(length: number, mayUseReserve: boolean): boolean {
    const reserved = mayUseReserve ? 0 : this.#fileSectors / reserveShare
    return this.#at + sectorCount(length) <= this.#fileSectors - reserved
  }

  /** Whether the other file is fully checkpointed. */
  get canRotate(): boolean {
    return this.#last[this.#active === 0 ? 1 : 0] <= this.#checkpointed
  }

  /** Switches to the other file. */
  rotate(): void {
    assert(this.canRotate, 'only a checkpointed file is overwritten')
    this.#active = this.#active === 0 ? 1 : 0
    this.#at = 0
  }

  /**
   * Calls `done` in a later turn, once the write is durable. After an error the file's contents are
   * unknown, and nothing more may be written. One write at a time.
   */
  append(bytes: Uint8Array, done: WriteCallback): void {
    assert(this.fits(bytes.length, true), 'a write fits in its journal file')
    this.#number += 1
    this.#last[this.#active] = this.#number
    const sectors = encodeSectors({ number: this.#number, bytes }, this.#buffer)
    const at = this.#at * sectorBytes
    this.#at += sectorCount(bytes.length)
    this.#files.write(this.#active, sectors, at, done)
  }

  /** Records that all writes up to `number` are in LMDB. */
  markCheckpointed(number: number): void {
    this.#checkpointed = number
    if (this.isCheckpointed) this.#at = 0
  }

  close(): void {
    this.#files.close()
  }
}
