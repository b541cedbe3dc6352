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

export function crc32c(bytes: Uint8Array, start = 0, end = bytes.length): number {
  return crc32cIn(new DataView(bytes.buffer, bytes.byteOffset, bytes.length), start, end)
}

/** For callers that have a view already. The casts are safe: every index is in range. */
export function crc32cIn(view: DataView, start: number, end: number): number {
  let sum = -1
  let at = start
  for (; at + 8 <= end; at += 8) {
    const low = sum ^ view.getInt32(at, true)
    const high = view.getInt32(at + 4, true)
    sum =
      (tables[high >>> 24] as number) ^
      (tables[256 | ((high >>> 16) & 255)] as number) ^
      (tables[512 | ((high >>> 8) & 255)] as number) ^
      (tables[768 | (high & 255)] as number) ^
      (tables[1024 | (low >>> 24)] as number) ^
      (tables[1280 | ((low >>> 16) & 255)] as number) ^
      (tables[1536 | ((low >>> 8) & 255)] as number) ^
      (tables[1792 | (low & 255)] as number)
  }
  for (; at < end; at++) sum = (sum >>> 8) ^ (tables[(sum ^ view.getUint8(at)) & 255] as number)
  return ~sum >>> 0
}
