/** The row that describes all keys of an app. */
import type { Bytes } from '../../store/redis/codec.ts'
import { Reader, uint32, varint } from './encoding.ts'

export const totalsRow = 'n'

export interface DatabaseTotals {
  /** Names the database's rows. `FLUSHDB` counts it up, and `SWAPDB` exchanges two. */
  generation: number
  /** Both counts include expired keys that await the sweep. */
  keyCount: number
  expiringCount: number
}

export interface Totals {
  scriptGeneration: number
  lastId: number
  /** The bits of `notify-keyspace-events`. */
  eventFlags: number
  /** By number. Database 0 is always there, and another once it has been used. */
  readonly databases: (DatabaseTotals | undefined)[]
}

/** Each database starts in a series of its own, so no two ever have the same generation. */
const seriesLength = 2 ** 32
const firstPrefix = `d${uint32(0)}`

/** Adds the database if it is missing. */
export function totalsOf({ databases }: Totals, number: number): DatabaseTotals {
  databases[number] ??= { generation: number * seriesLength, keyCount: 0, expiringCount: 0 }
  return databases[number]
}

/** The start of the rows of a database. */
export function prefixOf({ generation }: DatabaseTotals): Bytes {
  // Most apps never flush their keys, and every request needs this.
  if (generation === 0) return firstPrefix
  const series = Math.floor(generation / seriesLength)
  return (series === 0 ? 'd' : `e${varint(series)}`) + uint32(generation % seriesLength)
}

/** An app that uses only database 0, and no events, keeps the row that 0.9.0 reads and writes. */
export function encodeTotals(totals: Totals): Bytes {
  const { scriptGeneration, lastId, eventFlags, databases } = totals
  const first = totalsOf(totals, 0)
  const row =
    varint(first.generation) + varint(scriptGeneration) + varint(lastId) + encodeCounts(first)
  let others = ''
  for (let number = 1; number < databases.length; number++) {
    const one = databases[number]
    if (one === undefined || (one.keyCount === 0 && one.generation === number * seriesLength)) {
      continue
    }
    others += varint(number) + varint(one.generation) + encodeCounts(one)
  }
  return others === '' && eventFlags === 0 ? row : row + varint(eventFlags) + others
}

function encodeCounts({ keyCount, expiringCount }: DatabaseTotals): Bytes {
  return varint(keyCount) + varint(expiringCount)
}

export function decodeTotals(row: Bytes = '\0\0\0\0\0'): Totals {
  const reader = new Reader(row)
  const generation = reader.varint()
  const scriptGeneration = reader.varint()
  const lastId = reader.varint()
  const databases = [readCounts(reader, generation)]
  const eventFlags = reader.isDone ? 0 : reader.varint()
  while (!reader.isDone) {
    const number = reader.varint()
    databases[number] = readCounts(reader, reader.varint())
  }
  return { scriptGeneration, lastId, eventFlags, databases }
}

function readCounts(reader: Reader, generation: number): DatabaseTotals {
  return { generation, keyCount: reader.varint(), expiringCount: reader.varint() }
}
