/**
 * Checksums of the rows in queue.mdb and redis.mdb, since LMDB has none. A record begins with the
 * CRC-32 of its value. From `damageVersion` on, that is XORed with a hash of the key.
 */
export const checksumBytes = 4

/** FNV-1a, which any change of one byte changes. */
export function hashOfKey(key: string): number {
  let hash = 0x811c9dc5
  for (let at = 0; at < key.length; at++) hash = Math.imul(hash ^ key.charCodeAt(at), 0x01000193)
  return hash >>> 0
}

/** `record` may be lmdb's shared buffer, of which only `length` bytes belong to the record. */
export function crcOfValue({ buffer, byteOffset, length }: Uint8Array): number {
  const bytes = Math.max(0, length - checksumBytes)
  return Bun.hash.crc32(new Uint8Array(buffer, byteOffset + length - bytes, bytes))
}

/** The hash of the key that the record was written for, or 0 if its checksum covers no key. */
export function keyHashIn(record: Uint8Array, crc = crcOfValue(record)): number {
  if (record.length < checksumBytes) return -1
  let checksum = 0
  for (let at = 0; at < checksumBytes; at++) checksum |= (record[at] as number) << (8 * at)
  return (checksum ^ crc) >>> 0
}

export function isIntact(key: string, record: Uint8Array): boolean {
  const found = keyHashIn(record)
  return found === 0 || found === hashOfKey(key)
}

/** Makes a checksum of the value cover the key too. */
export function addKeyToChecksum(key: string, record: Uint8Array): void {
  const hash = hashOfKey(key)
  for (let at = 0; at < checksumBytes; at++)
    record[at] = (record[at] as number) ^ (hash >>> (8 * at))
}

/** A row's term in the hash of all rows, which is their sum and so independent of their order. */
export function addRowHash(sum: number, keyHash: number, crc: number): number {
  return (sum + mix(keyHash + mix(crc))) >>> 0
}

function mix(value: number): number {
  const first = Math.imul(value ^ (value >>> 16), 0x85ebca6b)
  const second = Math.imul(first ^ (first >>> 13), 0xc2b2ae35)
  return second ^ (second >>> 16)
}
