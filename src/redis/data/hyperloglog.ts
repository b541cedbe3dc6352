/**
 * HyperLogLog in Redis's string format: `HYLL`, the encoding, three unused bytes, a cached count of
 * eight bytes, and 16,384 registers. The dense encoding has six bits for each, the lowest first.
 * The sparse one has runs: `00llllll` and `01llllll llllllll` of zeros, and `1vvvvvll` of a value.
 */
import type { Bytes } from '../../store/redis/codec.ts'
import { fail } from './failure.ts'
import type { StringEditor } from './string-editor.ts'

export const registerCount = 2 ** 14
/** The bits of a hash that do not choose the register. */
const rankBits = 50
const headerBytes = 16
const denseBytes = headerBytes + (registerCount * 6) / 8
const sparseBytesMax = 3000
const sparseValueMax = 32
const [densePrefix, sparsePrefix] = ['HYLL\0', 'HYLL\x01']
/** The highest bit marks the cached count as outdated. */
const restOfHeader = `${'\0'.repeat(10)}\x80`
const hashSeed = 0xadc83b19n

/** The register of an element, and the least value that it must have. */
function locate(element: Bytes): { index: number; rank: number } {
  const hash = Bun.hash.murmur64v2(Buffer.from(element, 'latin1'), hashSeed)
  const index = Number(hash % BigInt(registerCount))
  let rank = 1
  for (let rest = Number(hash >> 14n) + 2 ** rankBits; rest % 2 === 0; rest /= 2) rank++
  return { index, rank }
}

/** Returns whether a register has changed. */
export function addElement(registers: Uint8Array, element: Bytes): boolean {
  const { index, rank } = locate(element)
  if (rank <= (registers[index] as number)) return false
  registers[index] = rank
  return true
}

export const isDense = (value: Bytes): boolean => value.startsWith(densePrefix)

export function holdsDense(string: StringEditor): boolean {
  return string.length === denseBytes && isDense(string.read(0, headerBytes))
}

/** Reads and writes only the element's register, and the header. */
export function addToDense(string: StringEditor, element: Bytes): void {
  const { index, rank } = locate(element)
  const [offset, shift] = [headerBytes + 3 * (index >> 2), 6 * (index & 3)]
  const bytes = Buffer.from(string.read(offset, 3), 'latin1')
  const four = bytes.readUIntLE(0, 3)
  if (rank <= ((four >> shift) & 63)) return
  bytes.writeUIntLE((four & ~(63 << shift)) | (rank << shift), 0, 3)
  string.write(offset, bytes.toString('latin1'))
  string.write(densePrefix.length, restOfHeader)
}

function decodeDense(value: Bytes): Uint8Array {
  const registers = new Uint8Array(registerCount)
  for (let index = 0, at = headerBytes; at < denseBytes; at += 3) {
    const four =
      value.charCodeAt(at) | (value.charCodeAt(at + 1) << 8) | (value.charCodeAt(at + 2) << 16)
    for (let shift = 0; shift < 24; shift += 6) registers[index++] = (four >> shift) & 63
  }
  return registers
}

function decodeSparse(value: Bytes): Uint8Array {
  const registers = new Uint8Array(registerCount)
  let index = 0
  for (let at = headerBytes; at < value.length && index <= registerCount; at++) {
    const code = value.charCodeAt(at)
    if (code < 0x40) index += code + 1
    else if (code < 0x80) index += (code & 63) * 256 + value.charCodeAt(++at) + 1
    else for (let left = code & 3; left >= 0; left--) registers[index++] = ((code >> 2) & 31) + 1
  }
  return index === registerCount ? registers : fail('Corrupted HLL object detected', 'INVALIDOBJ')
}

export function decodeRegisters(value: Bytes): Uint8Array {
  if (isDense(value) && value.length === denseBytes) return decodeDense(value)
  if (value.startsWith(sparsePrefix) && value.length >= headerBytes) return decodeSparse(value)
  return fail('Key is not a valid HyperLogLog string value.', 'WRONGTYPE')
}

export function encodeDense(registers: Uint8Array): Bytes {
  const bytes = Buffer.alloc(denseBytes - headerBytes)
  for (let index = 0, at = 0; index < registerCount;) {
    let four = 0
    for (let shift = 0; shift < 24; shift += 6) four |= (registers[index++] as number) << shift
    for (let shift = 0; shift < 24; shift += 8) bytes[at++] = four >> shift
  }
  return densePrefix + restOfHeader + bytes.toString('latin1')
}

/** Undefined if the registers need the dense encoding. */
export function encodeSparse(registers: Uint8Array): Bytes | undefined {
  const codes: number[] = []
  for (let index = 0; index < registerCount;) {
    const value = registers[index++] as number
    const end = value === 0 ? registerCount : Math.min(index + 3, registerCount)
    let repeats = 0
    for (; index < end && registers[index] === value; index++) repeats++
    if (value > 0) codes.push(0x80 | ((value - 1) << 2) | repeats)
    else if (repeats < 64) codes.push(repeats)
    else codes.push(0x40 | (repeats >> 8), repeats & 255)
    if (value > sparseValueMax || headerBytes + codes.length > sparseBytesMax) return undefined
  }
  return sparsePrefix + restOfHeader + String.fromCharCode(...codes)
}

/** More terms of the two series change nothing in a double. */
const seriesTerms = 64

/** The correction for the share `x` of registers that are zero. */
function sigma(x: number): number {
  if (x === 1) return Infinity
  let sum = x
  for (let k = 1; k < seriesTerms; k++) sum += x ** (2 ** k) * 2 ** (k - 1)
  return sum
}

/** The correction for the share `1 - x` of registers that have the highest rank. */
function tau(x: number): number {
  let sum = 1 - x
  for (let k = 1; k < seriesTerms; k++) sum -= (1 - x ** (2 ** -k)) ** 2 * 2 ** -k
  return sum / 3
}

/** Otmar Ertl's improved estimator, which Redis uses too. */
export function estimateCount(registers: Uint8Array): bigint {
  const counts = new Uint32Array(64)
  for (let index = 0; index < registerCount; index++) {
    const rank = registers[index] as number
    counts[rank] = (counts[rank] as number) + 1
  }
  const share = (rank: number) => (counts[rank] as number) / registerCount
  let mean = sigma(share(0)) + tau(1 - share(rankBits + 1)) * 2 ** -rankBits
  for (let rank = 1; rank <= rankBits; rank++) mean += share(rank) * 2 ** -rank
  const estimate = Math.round(registerCount / (2 * Math.LN2 * mean))
  return estimate < 2 ** 63 ? BigInt(estimate) : 2n ** 63n - 1n
}
