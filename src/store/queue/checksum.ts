/**
 * Checksums for records, since LMDB has none: a function must never be called with corrupt data.
 */
import { StartError } from '../../base/errors.ts'
import { recoveryHint } from '../log/records.ts'
import type { ByteWriter } from './bytes.ts'

const checksumBytes = 4

/** Returns the record that `write` produces, preceded by its checksum. */
export function encodeWithChecksum(
  writer: ByteWriter,
  write: (writer: ByteWriter) => void,
): Uint8Array {
  write(writer.u32(0))
  const record = writer.take()
  const checksum = checksumOf(record)
  for (let at = 0; at < checksumBytes; at++) record[at] = checksum >>> (8 * at)
  return record
}

/** Returns the record without its checksum. Throws `StartError` on a mismatch. */
export function verifyChecksum(record: Uint8Array, key: string): Uint8Array {
  let checksum = 0
  for (let at = checksumBytes - 1; at >= 0; at--) checksum = checksum * 256 + (record[at] ?? 0)
  if (record.length >= checksumBytes && checksum === checksumOf(record))
    return record.subarray(checksumBytes)
  throw new StartError(`The queue's record ${key} is damaged. ${recoveryHint}`)
}

function checksumOf(record: Uint8Array): number {
  return Bun.hash.crc32(record.subarray(checksumBytes))
}
