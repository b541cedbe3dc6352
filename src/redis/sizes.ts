/** The fixed size limits of the protocol. */
import { mebibyte } from '../base/parse/size.ts'
import type { Args } from './types.ts'

/** Limits one command or transaction. */
export const requestBytesMax = 16 * mebibyte
export const replyBytesMax = 64 * mebibyte
/** Limits a request with `RESTORE`, which must take whatever `DUMP` has replied. */
export const restoreBytesMax = replyBytesMax + requestBytesMax

export function isRestore(args: Args): boolean {
  return args[0]?.toLowerCase() === 'restore'
}
