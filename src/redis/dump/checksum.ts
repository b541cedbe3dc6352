import type { Bytes } from '../../store/redis/codec.ts'

/** The halves of each entry are apart, because arithmetic on `bigint` is slow. */
const [lows, highs] = [new Int32Array(256), new Int32Array(256)]
for (let byte = 0; byte < 256; byte++) {
  let entry = BigInt(byte)
  for (let bit = 0; bit < 8; bit++) entry = (entry >> 1n) ^ (entry & 1n ? 0x95ac9329ac4bc9b5n : 0n)
  lows[byte] = Number(BigInt.asIntN(32, entry))
  highs[byte] = Number(entry >> 32n)
}

/** CRC-64 with the Jones polynomial, in little-endian order. */
export function checksum(bytes: Bytes): Bytes {
  let [low, high] = [0, 0]
  for (let at = 0; at < bytes.length; at++) {
    const index = (low ^ bytes.charCodeAt(at)) & 255
    low = ((low >>> 8) | (high << 24)) ^ (lows[index] as number)
    high = (high >>> 8) ^ (highs[index] as number)
  }
  return lowestFirst(low) + lowestFirst(high)
}

function lowestFirst(word: number): Bytes {
  return String.fromCharCode(word & 255, (word >>> 8) & 255, (word >>> 16) & 255, word >>> 24)
}
