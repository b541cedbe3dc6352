/**
 * Finds how much of a SQLite `-wal` file is in use. The file keeps the size of the largest
 * transaction, and SQLite writes it again from its start with a new salt. A recovery stops at the
 * first frame with another salt (sqlite.org/fileformat.html), so what follows need not be read.
 */

import { partBytes } from '../disk/format.ts'
import { readFully } from '../disk/walk.ts'

const magics = [0x377f0682, 0x377f0683]
const header = { bytes: 32, pageBytesAt: 8, saltAt: 16 }
const frameHeader = { bytes: 24, saltAt: 8 }
const saltBytes = 8

/** Returns the end of a part that has a stale frame's header, or Infinity if there is none. */
export function usedLogBytes(fd: number, size: number): number {
  const head = Buffer.alloc(header.bytes)
  readFully(fd, head, 0)
  if (!magics.includes(head.readUInt32BE(0))) return Infinity
  const frameBytes = frameHeader.bytes + head.readUInt32BE(header.pageBytesAt)
  const salt = Buffer.alloc(saltBytes)
  for (let end = partBytes; end < size; end += partBytes) {
    const frame = Math.floor((end - frameHeader.bytes - header.bytes) / frameBytes)
    readFully(fd, salt, header.bytes + frame * frameBytes + frameHeader.saltAt)
    if (!salt.equals(head.subarray(header.saltAt, header.saltAt + saltBytes))) return end
  }
  return Infinity
}
