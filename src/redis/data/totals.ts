/** The row that describes all keys of an app. */
import type { Bytes } from '../../store/redis/codec.ts'
import { Reader, varint } from './encoding.ts'

export const totalsRow = 'n'

export interface Totals {
  readonly generation: number
  readonly scriptGeneration: number
  readonly lastId: number
  /** Both counts include expired keys that await the sweep. */
  readonly keyCount: number
  readonly expiringCount: number
}

export function encodeTotals(totals: Totals): Bytes {
  const { generation, scriptGeneration, lastId, keyCount, expiringCount } = totals
  return [generation, scriptGeneration, lastId, keyCount, expiringCount].map(varint).join('')
}

export function decodeTotals(row: Bytes = '\0\0\0\0\0'): Totals {
  const reader = new Reader(row)
  return {
    generation: reader.varint(),
    scriptGeneration: reader.varint(),
    lastId: reader.varint(),
    keyCount: reader.varint(),
    expiringCount: reader.varint(),
  }
}
