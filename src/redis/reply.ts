/** Replies, and their encoding in RESP2 and RESP3. */

import type { Bytes } from '../store/redis/codec.ts'
import type { Protocol } from './types.ts'

/** A string is a bulk string, and a number is an integer. */
export type Reply = Bytes | number | bigint | null | readonly Reply[] | TypedReply

export type TypedReply =
  | { readonly type: 'status' | 'error' | 'verbatim' | 'bigNumber'; readonly value: Bytes }
  | { readonly type: 'double'; readonly value: number }
  | { readonly type: 'boolean'; readonly value: boolean }
  | { readonly type: 'nullArray' }
  | { readonly type: 'map' | 'set' | 'push' | 'pairs' | 'pairMap'; readonly value: Replies }

type Replies = readonly Reply[]

export const status = (value: Bytes): Reply => ({ type: 'status', value })
/** The text begins with the code, as in `ERR syntax error`. */
export const error = (value: Bytes): Reply => ({ type: 'error', value })
export const verbatim = (value: Bytes): Reply => ({ type: 'verbatim', value })
export const double = (value: number): Reply => ({ type: 'double', value })
export const set = (value: Replies): Reply => ({ type: 'set', value })
export const push = (value: Replies): Reply => ({ type: 'push', value })
/** Takes keys and values in turn. RESP2 has a flat array. */
export const map = (value: Replies): Reply => ({ type: 'map', value })
/** An array of pairs in RESP3, and a flat array in RESP2. */
export const pairs = (value: Replies): Reply => ({ type: 'pairs', value })
/** A map in RESP3, and an array of pairs in RESP2. */
export const pairMap = (value: Replies): Reply => ({ type: 'pairMap', value })

export const ok: Reply = status('OK')
export const nullArray: Reply = { type: 'nullArray' }

export function isList(reply: Reply): reply is Replies {
  return Array.isArray(reply)
}

export function inPairs<T>(items: readonly T[]): [T, T][] {
  const result: [T, T][] = []
  for (let at = 0; at + 1 < items.length; at += 2) result.push([items[at] as T, items[at + 1] as T])
  return result
}

/** The shortest text that reads back as `value`, with an exponent where Redis 7.2 uses one. */
export function formatDouble(value: number): string {
  if (Number.isSafeInteger(value)) return Object.is(value, -0) ? '-0' : String(value)
  if (Number.isNaN(value)) return 'nan'
  if (!Number.isFinite(value)) return value > 0 ? 'inf' : '-inf'
  if (Number.isInteger(value) && Math.abs(value) <= 2 ** 62) return String(BigInt(value))
  const scientific = value.toExponential()
  const [mantissa = '', exponent = ''] = scientific.split('e')
  const digits = mantissa.replace(/\D/g, '')
  const zeros = Number(exponent) - digits.length + 1
  if (zeros >= 0) return zeros < 8 ? mantissa.replace('.', '') + '0'.repeat(zeros) : scientific
  return zeros > -7 || Math.abs(Number(exponent)) < 4 ? String(value) : scientific
}

/** Replaces a reply of a type that `protocol` lacks by the one that stands for it there. */
export function adapt(reply: TypedReply, protocol: Protocol): Reply {
  if (protocol === 3) {
    if (reply.type === 'pairs') return inPairs(reply.value)
    if (reply.type === 'pairMap') return map(reply.value)
    return reply.type === 'nullArray' ? null : reply
  }
  switch (reply.type) {
    case 'status':
    case 'error':
    case 'nullArray':
      return reply
    case 'double':
      return formatDouble(reply.value)
    case 'boolean':
      return Number(reply.value)
    case 'pairMap':
      return inPairs(reply.value)
    default:
      return reply.value
  }
}

/** What lies between the end of one item and a bulk string of each length. */
const bulkStarts = Array.from({ length: 256 }, (_, length) => `\r\n$${length}\r\n`)

/** Joins few parts once, which is several times faster than adding up the encoded items. */
function encodeAll(header: string, items: Replies, protocol: Protocol): Bytes {
  const parts = [header]
  /** The last part still lacks its line end. */
  let isLineOpen = true
  for (const item of items) {
    if (isLineOpen && typeof item === 'string') {
      parts.push(bulkStarts[item.length] ?? `\r\n$${item.length}\r\n`, item)
    } else if (typeof item === 'string') parts.push(`$${item.length}\r\n`, item)
    else parts.push(isLineOpen ? '\r\n' : '', encodeReply(item, protocol))
    isLineOpen = typeof item === 'string'
  }
  if (isLineOpen) parts.push('\r\n')
  return parts.join('')
}

export function encodeReply(reply: Reply, protocol: Protocol): Bytes {
  if (typeof reply === 'string') return `$${reply.length}\r\n${reply}\r\n`
  if (typeof reply !== 'object') return `:${reply}\r\n`
  if (reply === null) return protocol === 3 ? '_\r\n' : '$-1\r\n'
  if (reply === ok) return '+OK\r\n'
  if (isList(reply)) return encodeAll(`*${reply.length}`, reply, protocol)
  const adapted = adapt(reply, protocol)
  if (adapted !== reply) return encodeReply(adapted, protocol)
  switch (reply.type) {
    case 'status':
    case 'error':
      return `${reply.type === 'status' ? '+' : '-'}${reply.value.replace(/[\r\n]/g, ' ')}\r\n`
    case 'bigNumber':
      return `(${reply.value.replace(/[\r\n]/g, ' ')}\r\n`
    case 'verbatim':
      return `=${reply.value.length + 4}\r\ntxt:${reply.value}\r\n`
    case 'double':
      return `,${formatDouble(reply.value)}\r\n`
    case 'boolean':
      return reply.value ? '#t\r\n' : '#f\r\n'
    case 'nullArray':
      return '*-1\r\n'
    case 'map':
      return encodeAll(`%${reply.value.length / 2}`, reply.value, protocol)
    default:
      return encodeAll((reply.type === 'set' ? '~' : '>') + reply.value.length, reply.value, 3)
  }
}
