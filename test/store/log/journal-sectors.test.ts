/**
 * Tests the journal's format: what a scan returns after crashes, and how it detects damage.
 *
 * The guarantee for a flipped bit: if the sector belongs to a write that is not checkpointed,
 * including the last write, the scan throws. Otherwise it throws or returns the same result.
 */
import { describe, expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { StartError } from '../../../src/base/errors.ts'
import {
  encodeSectors,
  type JournalWrite,
  scanJournal,
  sectorBuffer,
  sectorBytes,
  sectorCount,
} from '../../../src/store/log/journal-sectors.ts'
import { seeded } from '../../seed.ts'

const fileSectors = 12

/** Lays out writes as journal.ts does, in memory. */
class Disk {
  readonly files = [0, 1].map(() => new Uint8Array(fileSectors * sectorBytes))
  /** Writes that are acknowledged and not checkpointed. */
  live: JournalWrite[] = []
  settled = 0
  /** The position of each sector of a live write. */
  positions: { file: number; at: number; number: number }[] = []
  #number = 0
  #active = 0
  #at = 0

  /** `reached` selects the sectors that reach the disk; by default all do. */
  append(length: number, reached?: (sector: number) => boolean): JournalWrite {
    const count = sectorCount(length)
    if (this.#at + count > fileSectors) this.#turn()
    const number = ++this.#number
    const write = { number, bytes: contents(number, length) }
    const room = new Uint8Array(sectorCount(write.bytes.length) * sectorBytes)
    const sectors = encodeSectors(write, sectorBuffer(room))
    for (let sector = 0; sector < count; sector++) {
      if (reached?.(sector) === false) continue
      const part = sectors.subarray(sector * sectorBytes, (sector + 1) * sectorBytes)
      const at = this.#at + sector
      this.files[this.#active]?.set(part, at * sectorBytes)
      this.positions.push({ file: this.#active, at, number })
    }
    this.#at += count
    if (reached === undefined) this.live.push(write)
    return write
  }

  /** Marks all writes up to `number` as checkpointed. */
  settle(number: number): void {
    this.settled = number
    this.live = this.live.filter(write => write.number > number)
    this.positions = this.positions.filter(position => position.number > number)
    if (this.settled === this.#number) this.#at = 0
  }

  settleAll(): void {
    this.settle(this.#number)
  }

  /** Like the startup in log.ts: checkpoints everything, and continues after the last number. */
  recover(lastNumber: number): void {
    this.#number = lastNumber
    this.#active = 0
    this.settle(lastNumber)
  }

  /** Switches to the other file while this one is checkpointed. */
  #turn(): void {
    const other = this.#active === 0 ? 1 : 0
    if (this.positions.some(({ file }) => file === other)) {
      this.settleAll()
      return
    }
    this.#active = other
    this.#at = 0
    if (this.lagging) this.lagging = false
    else this.settleAllBut(other)
  }

  /** Delays the checkpoint of the next full file. */
  lagging = false

  settleAllBut(file: number): void {
    const numbers = this.positions
      .filter(position => position.file !== file)
      .map(({ number }) => number)
    if (numbers.length > 0) this.settle(Math.max(...numbers))
  }
}

/** Any two writes differ in every sector. */
function contents(number: number, length: number): Uint8Array {
  const bytes = new Uint8Array(length)
  for (let at = 0; at < length; at++) bytes[at] = (number * 31 + at * 7) % 251
  return bytes
}

const lengths = fc.oneof(
  fc.integer({ min: 0, max: 600 }),
  fc.constantFrom(0, 1, 491, 492, 493, 984, 985),
  fc.integer({ min: 0, max: 4 * 492 }),
)

const step = fc.oneof(
  { weight: 12, arbitrary: fc.record({ kind: fc.constant('append' as const), length: lengths }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('settle' as const) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('lag' as const) }) },
  {
    weight: 3,
    arbitrary: fc.record({
      kind: fc.constant('crash' as const),
      length: lengths,
      /** Bit n says whether sector n of the current write reached the disk. */
      reached: fc.nat(31),
      /** Whether the process dies again before its first checkpoint. */
      isTwice: fc.boolean(),
    }),
  },
)

describe('after crashes at any write', () => {
  test('a scan returns acknowledged writes, and others only if complete', async () => {
    let torn = 0
    await fc.assert(
      fc.property(fc.array(step, { minLength: 1, maxLength: 60, size: 'max' }), steps => {
        const disk = new Disk()
        for (const given of [...steps, { kind: 'check' as const }]) {
          if (given.kind === 'append') disk.append(given.length)
          else if (given.kind === 'settle') disk.settleAll()
          else if (given.kind === 'lag') disk.lagging = true
          else if (given.kind === 'check') {
            expect(scanJournal(disk.files, disk.settled).writes).toEqual(disk.live)
          } else {
            const { length, reached, isTwice } = given
            const count = sectorCount(length)
            const isOnDisk = (sector: number) => ((reached >> sector) & 1) === 1
            const write = disk.append(length, isOnDisk)
            const { live, settled } = disk
            const whole = Array.from({ length: count }, (_, sector) => sector).every(isOnDisk)
            if (!whole && reached % 2 ** count > 0) torn += 1
            for (const _start of isTwice ? [1, 2] : [1]) {
              const { writes, lastNumber } = scanJournal(disk.files, settled)
              expect(writes).toEqual(whole ? [...live, write] : live)
              const isTaken = reached % 2 ** count > 0
              expect(lastNumber).toBe(isTaken ? write.number : write.number - 1)
            }
            disk.recover(scanJournal(disk.files, settled).lastNumber)
            expect(scanJournal(disk.files, disk.settled)).toEqual({
              writes: [],
              lastNumber: disk.settled,
            })
          }
        }
      }),
      seeded(),
    )
    expect(torn).toBeGreaterThan(100)
  })
})

/** Builds three live writes, one of several sectors, across both files and over older writes. */
function threeLive(lastLength: number): Disk {
  const disk = new Disk()
  for (let write = 0; write < 30; write++) disk.append(write % 3 === 0 ? 700 : 100)
  disk.settleAll()
  for (const length of [200, 1300, lastLength]) disk.append(length)
  expect(disk.live).toHaveLength(3)
  return disk
}

describe('a flipped bit', () => {
  test.each([
    ['one sector', 300],
    ['three sectors', 1200],
  ])('is detected in live writes, even the last of %s, and is harmless elsewhere', (_, length) => {
    const disk = threeLive(length)
    const { files, settled, live } = disk
    const before = scanJournal(files, settled)
    expect(before.writes).toEqual(live)
    const isLive = (file: number, byte: number) =>
      disk.positions.some(
        position => position.file === file && position.at === Math.floor(byte / sectorBytes),
      )
    const missed: string[] = []
    let found = 0
    for (const [nth, file] of files.entries()) {
      for (let byte = 0; byte < file.length; byte++) {
        // Flips every bit of the headers, and one bit of each byte after them.
        const bits = byte % sectorBytes < 20 ? [0, 1, 2, 3, 4, 5, 6, 7] : [byte % 8]
        for (const bit of bits) {
          const mask = 1 << bit
          file[byte] = (file[byte] ?? 0) ^ mask
          const outcome = tryScan(files, settled)
          file[byte] = (file[byte] ?? 0) ^ mask
          if (outcome === 'found') {
            found += 1
            continue
          }
          if (isLive(nth, byte)) missed.push(`file ${nth} byte ${byte} bit ${bit}`)
          else expect(outcome).toEqual(before)
        }
      }
    }
    expect(missed).toEqual([])
    expect(found).toBeGreaterThanOrEqual(disk.positions.length * (20 * 8 + 492))
  })

  test('is detected or harmless after any sequence of writes', async () => {
    await fc.assert(
      fc.property(
        fc.array(lengths, { minLength: 1, maxLength: 40, size: 'max' }),
        fc.nat(),
        fc.nat(7),
        (all, position, bit) => {
          const disk = new Disk()
          for (const length of all) disk.append(length)
          const { files, settled } = disk
          const before = scanJournal(files, settled)
          const byte = position % (2 * fileSectors * sectorBytes)
          const nth = Math.floor(byte / (fileSectors * sectorBytes))
          const file = files[nth] as Uint8Array
          const at = byte % (fileSectors * sectorBytes)
          file[at] = (file[at] ?? 0) ^ (1 << bit)
          const outcome = tryScan(files, settled)
          const isLive = disk.positions.some(
            live => live.file === nth && live.at === Math.floor(at / sectorBytes),
          )
          if (isLive) expect(outcome).toBe('found')
          else if (outcome !== 'found') expect(outcome).toEqual(before)
        },
      ),
      seeded(),
    )
  })

  test('in a torn write is detected if it is read, and is harmless otherwise', () => {
    for (let reached = 0; reached < 7; reached++) {
      const disk = threeLive(300)
      disk.append(1200, sector => ((reached >> sector) & 1) === 1)
      const { files, settled, live } = disk
      for (const file of files) {
        for (let byte = 0; byte < file.length; byte += 3) {
          file[byte] = (file[byte] ?? 0) ^ 0x10
          const outcome = tryScan(files, settled)
          file[byte] = (file[byte] ?? 0) ^ 0x10
          if (outcome !== 'found') expect(outcome.writes).toEqual(live)
        }
      }
    }
  })
})

describe('a write that the disk lost', () => {
  test('is detected in the middle, whichever of its sectors are lost', async () => {
    await fc.assert(
      fc.property(
        fc.array(lengths, { minLength: 1, maxLength: 20, size: 'max' }),
        fc.array(lengths, { minLength: 2, maxLength: 4 }),
        fc.nat(),
        fc.integer({ min: 1, max: 31 }),
        (before, after, which, lost) => {
          const disk = new Disk()
          for (const length of before) disk.append(length)
          disk.settleAll()
          // The disk acknowledges the write, but returns the old contents.
          const older = disk.files.map(file => new Uint8Array(file))
          for (const length of after) disk.append(length)
          const { live, settled } = disk
          if (live.length < 2) return
          const { number, bytes } = live[which % (live.length - 1)] as JournalWrite
          const positions = disk.positions.filter(position => position.number === number)
          const isLost = (sector: number) => ((lost >> sector) & 1) === 1
          if (!positions.some((_, sector) => isLost(sector))) return
          expect(positions).toHaveLength(sectorCount(bytes.length))
          for (const [sector, { file, at }] of positions.entries()) {
            if (!isLost(sector)) continue
            const [from, to] = [at * sectorBytes, (at + 1) * sectorBytes]
            disk.files[file]?.set(older[file]?.subarray(from, to) ?? [], from)
          }
          expect(tryScan(disk.files, settled)).toBe('found')
        },
      ),
      seeded(),
    )
  })

  test('is named in the error', () => {
    const disk = threeLive(300)
    const { file, at } = disk.positions[1] ?? { file: 0, at: 0 }
    disk.files[file]?.fill(0, at * sectorBytes, (at + 1) * sectorBytes)
    expect(() => scanJournal(disk.files, disk.settled)).toThrow(
      /lacks write 32, but holds write 33: store\/log-0.journal or .* is damaged.*new node/,
    )
  })

  test('is treated as never written if it was the last', () => {
    // No journal can distinguish it from a write that was in progress.
    const disk = threeLive(300)
    const { file, at } = disk.positions.at(-1) ?? { file: 0, at: 0 }
    disk.files[file]?.fill(0, at * sectorBytes, (at + 1) * sectorBytes)
    expect(scanJournal(disk.files, disk.settled).writes).toEqual(disk.live.slice(0, -1))
  })
})

describe('a journal with a log', () => {
  test('that is older is refused once the writes it lacks are overwritten', () => {
    const disk = threeLive(300)
    for (let settled = 0; settled < disk.settled; settled++) {
      const outcome = tryScan(disk.files, settled)
      if (outcome === 'found') continue
      // All later writes are still there.
      expect(outcome.writes[0]?.number).toBe(settled + 1)
      expect(outcome.writes.at(-1)).toEqual(disk.live.at(-1) as JournalWrite)
    }
    expect(tryScan(disk.files, 0)).toBe('found')
  })

  test('that is newer replays nothing', () => {
    const disk = threeLive(300)
    for (const [nth, { number }] of disk.live.entries()) {
      const outcome = tryScan(disk.files, number)
      if (nth === 2) expect(outcome).toEqual({ writes: [], lastNumber: number })
    }
    expect(scanJournal(disk.files, 1000)).toEqual({ writes: [], lastNumber: 1000 })
  })
})

function tryScan(files: readonly Uint8Array[], settled: number) {
  try {
    return scanJournal(files, settled)
  } catch (error) {
    expect(error).toBeInstanceOf(StartError)
    return 'found' as const
  }
}
