/** The row of redis.mdb that says which entries of the log the other rows reflect. */
import { StartError } from '../../base/errors.ts'
import { type Bytes, field, Reader, uint } from './codec.ts'

export interface RedisPosition {
  readonly index: number
  /** The index of the last `begin` entry, and its leader; 0 before the first. */
  readonly epoch: number
  readonly leader: number
  /** The number and time of the epoch's last pass. */
  readonly sequence: number
  readonly nowMs: number
  /** Running hash over every Redis entry that was not void. */
  readonly hash: bigint
}

export interface PositionRow {
  readonly position: RedisPosition
  /**
   * 0, unless the file is half written. Some rows are then as new as this index, and the file is
   * consistent only once the log has been replayed that far.
   */
  readonly partialUntil: number
}

const formatVersion = 1

export const initialPosition: RedisPosition = {
  index: 0,
  epoch: 0,
  leader: 0,
  sequence: 0,
  nowMs: 0,
  hash: 0n,
}

export function encodePosition({ position, partialUntil }: PositionRow): Bytes {
  const { index, epoch, leader, sequence, nowMs, hash } = position
  const numbers = [formatVersion, index, epoch, leader, sequence, nowMs].map(uint).join('')
  // Older releases ignore the last field, and their replay completes the file too.
  return numbers + field(`${hash}`) + (partialUntil > 0 ? uint(partialUntil) : '')
}

export function decodePosition(bytes: Bytes | undefined): PositionRow {
  if (bytes === undefined) return { position: initialPosition, partialUntil: 0 }
  const reader = new Reader(bytes)
  const version = reader.uint()
  if (version > formatVersion) {
    throw new StartError(
      `The Redis keys have format ${version}, this fnd knows ${formatVersion}. The data ` +
        'directory was used by a newer fnd: start that version or a later one.',
    )
  }
  const position = {
    index: reader.uint(),
    epoch: reader.uint(),
    leader: reader.uint(),
    sequence: reader.uint(),
    nowMs: reader.uint(),
    hash: BigInt(reader.field()),
  }
  return { position, partialUntil: reader.hasMore ? reader.uint() : 0 }
}
