/**
 * Checksums for records, since LMDB has none: a function must never be called with corrupt data.
 */
import { StartError } from '../../errors.ts'
import { cure } from '../log/records.ts'
import type { ByteWriter } from './bytes.ts'

const sumBytes = 4

/** A record of what `write` writes, preceded by its checksum. */
export function sealed(writer: ByteWriter, write: (writer: ByteWriter) => void): Uint8Array {
  write(writer.u32(0))
  const record = writer.take()
  const sum = sumOf(record)
  for (let at = 0; at < sumBytes; at++) record[at] = sum >>> (8 * at)
  return record
}

/** Throws `StartError` at a record that does not have its checksum. */
export function unsealed(record: Uint8Array, key: string): Uint8Array {
  let sum = 0
  for (let at = sumBytes - 1; at >= 0; at--) sum = sum * 256 + (record[at] ?? 0)
  if (record.length >= sumBytes && sum === sumOf(record)) return record.subarray(sumBytes)
  throw new StartError(`The queue's record ${key} is damaged. ${cure}`)
}

function sumOf(record: Uint8Array): number {
  return Bun.hash.crc32(record.subarray(sumBytes))
}
