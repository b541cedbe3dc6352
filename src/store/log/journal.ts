/**
 * The log's write-ahead journal: two preallocated files, so that a write is a few consecutive
 * sectors and one flush. They alternate: while one is checkpointed into LMDB the other is written,
 * and a checkpointed file is overwritten (log.ts).
 */
import { assert } from '../../errors.ts'
import {
  encodeSectors,
  type JournalWrite,
  type Scan,
  type SectorRoom,
  scanJournal,
  sectorBytes,
  sectorCount,
  sectorRoom,
} from './journal-sectors.ts'
import type { JournalFiles, Written } from './ports.ts'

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
  readonly #room: SectorRoom
  /** Number of the last write in each file. */
  readonly #last: [number, number]
  readonly #fileSectors: number
  #settled: number
  #number: number
  #active: 0 | 1 = 0
  /** The next sector of the active file. */
  #at = 0

  /** Also returns the writes after `settled`, the last one in LMDB. Throws `StartError`. */
  static open(files: JournalFiles, settled: number): OpenJournal {
    const scan = scanJournal(files.read(), settled)
    return { journal: new Journal(files, settled, scan), writes: scan.writes }
  }

  private constructor(files: JournalFiles, settled: number, { lastNumber }: Scan) {
    this.#files = files
    this.#fileSectors = files.fileBytes / sectorBytes
    const roomBytes = (sectorCount(files.fileBytes / largeShare) + 1) * sectorBytes
    this.#room = sectorRoom(files.memory(roomBytes))
    this.#settled = settled
    this.#number = lastNumber
    // Nothing may follow a torn write, so both files count as full until the next checkpoint.
    this.#last = [lastNumber, lastNumber]
    if (lastNumber === settled) return
    this.#at = this.#fileSectors
    // The previous process may have died before its flush. Its writes count from now on, even while
    // LMDB has no space for them.
    files.flush()
  }

  /** Number of the last write. */
  get number(): number {
    return this.#number
  }

  get isSettled(): boolean {
    return this.#settled === this.#number
  }

  /** Whether so many bytes are too many for one write. */
  isLarge(length: number): boolean {
    return length > (this.#fileSectors * sectorBytes) / largeShare
  }

  /** Whether the file in use has room for so many bytes. */
  fits(length: number, mayUseReserve: boolean): boolean {
    const reserved = mayUseReserve ? 0 : this.#fileSectors / reserveShare
    return this.#at + sectorCount(length) <= this.#fileSectors - reserved
  }

  /** Whether the other file is fully checkpointed. */
  get canTurn(): boolean {
    return this.#last[this.#active === 0 ? 1 : 0] <= this.#settled
  }

  /** Switches to the other file. */
  turn(): void {
    assert(this.canTurn, 'only a checkpointed file is overwritten')
    this.#active = this.#active === 0 ? 1 : 0
    this.#at = 0
  }

  /**
   * `done` is called in a later turn, when it is on the disk. After an error what follows on the
   * disk is not known, and nothing more may be written. One at a time.
   */
  append(bytes: Uint8Array, done: Written): void {
    assert(this.fits(bytes.length, true), 'a write does not go beyond its file')
    this.#number += 1
    this.#last[this.#active] = this.#number
    const sectors = encodeSectors({ number: this.#number, bytes }, this.#room)
    const at = this.#at * sectorBytes
    this.#at += sectorCount(bytes.length)
    this.#files.write(this.#active, sectors, at, done)
  }

  /** Records that all writes up to `number` are in LMDB. */
  settle(number: number): void {
    this.#settled = number
    if (this.isSettled) this.#at = 0
  }

  close(): void {
    this.#files.close()
  }
}
