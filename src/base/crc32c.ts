/**
 * CRC-32C: polynomial 0x1EDC6F41 (Castagnoli), reflected form 0x82F63B78, initial value and final
 * xor 0xFFFFFFFF; the checksum of iSCSI, ext4 and etcd's WAL. Check value: "123456789" gives
 * 0xE3069283. Bun has no native implementation, so this one uses slicing-by-8.
 */
const tables = makeTables()

function makeTables(): Int32Array {
  const all = new Int32Array(8 * 256)
  for (let at = 0; at < all.length; at++) {
    let crc = all[at - 256] ?? at
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0)
    all[at] = crc
  }
  return all
}

/** The casts are safe: every index is in range by construction. */
export function crc32c(bytes: Uint8Array, start = 0, end = bytes.length): number {
  let sum = -1
  let at = start
  for (; at + 8 <= end; at += 8) {
    sum =
      (tables[bytes[at + 7] as number] as number) ^
      (tables[256 + (bytes[at + 6] as number)] as number) ^
      (tables[512 + (bytes[at + 5] as number)] as number) ^
      (tables[768 + (bytes[at + 4] as number)] as number) ^
      (tables[1024 + (((sum >>> 24) ^ (bytes[at + 3] as number)) & 255)] as number) ^
      (tables[1280 + (((sum >>> 16) ^ (bytes[at + 2] as number)) & 255)] as number) ^
      (tables[1536 + (((sum >>> 8) ^ (bytes[at + 1] as number)) & 255)] as number) ^
      (tables[1792 + ((sum ^ (bytes[at] as number)) & 255)] as number)
  }
  for (; at < end; at++) {
    sum = (sum >>> 8) ^ (tables[(sum ^ (bytes[at] as number)) & 255] as number)
  }
  return ~sum >>> 0
}
