/**
 * Reads the rows of an LMDB file from its pages. LMDB itself trusts its pages and may crash the
 * process on a damaged one, and reading through its map would keep the whole file in memory. While
 * the file is open for writing, the caller must hold a read transaction, so that no page is reused.
 */
import { readSync } from 'node:fs'

export interface Tree {
  readonly pageBytes: number
  readonly lastPage: number
  readonly rowCount: number
  /** Undefined if the tree is empty. */
  readonly root: Subtree | undefined
}

/** A page, whose keys must be at least `low` and below `high`. */
export interface Subtree {
  readonly page: number
  /** 1 for a leaf. */
  readonly height: number
  readonly low: string
  readonly high: string | undefined
}

export class DamagedPage extends Error {}

export const headerBytes = 24
export const nodeBytes = 8
export const metaBytes = 168
export const pageFlags = { branch: 1, leaf: 2, overflow: 4, meta: 8 }
const hasOverflow = 1

/** The newest committed tree. Throws `DamagedPage`. */
export function readTree(file: number): Tree {
  const pageBytes = read(file, 0, metaBytes).readUInt32LE(48)
  if (pageBytes < metaBytes || pageBytes > 2 ** 16) throw new DamagedPage('its header is not valid')
  const readMetas = () => [read(file, 0, metaBytes), read(file, pageBytes, metaBytes)] as const
  let [first, second] = readMetas()
  // Another thread may be writing one of them.
  for (let again = readMetas(); !first.equals(again[0]) || !second.equals(again[1]);) {
    ;[first, second] = again
    again = readMetas()
  }
  const meta = u48(first, 152) > u48(second, 152) ? first : second
  const height = meta.readUInt16LE(102)
  const root = { page: u48(meta, 136), height, low: '', high: undefined }
  return {
    pageBytes,
    lastPage: u48(meta, 144),
    rowCount: u48(meta, 128),
    root: height === 0 ? undefined : root,
  }
}

/** Visits the rows of a leaf, or returns the children of a branch. Throws `DamagedPage`. */
export function readPage(
  file: number,
  tree: Tree,
  subtree: Subtree,
  visit: (key: string, record: Buffer) => void,
): Subtree[] {
  const { page: number, height, low, high } = subtree
  const damaged = () => new DamagedPage(`page ${number} is not valid`)
  const page = read(file, number * tree.pageBytes, tree.pageBytes)
  const kind = height === 1 ? pageFlags.leaf : pageFlags.branch
  const count = page.readUInt16LE(20) / 2
  const isValid = u48(page, 0) === number && (page.readUInt16LE(18) & 0xff) === kind
  if (!isValid || !Number.isInteger(count) || headerBytes + 2 * count > page.length) throw damaged()
  const children: { page: number; low: string }[] = []
  for (let slot = 0; slot < count; slot++) {
    const at = headerBytes + page.readUInt16LE(headerBytes + 2 * slot)
    if (at + nodeBytes > page.length) throw damaged()
    const keyEnd = at + nodeBytes + page.readUInt16LE(at + 6)
    const key = page.toString('latin1', at + nodeBytes, keyEnd)
    if (height > 1) {
      children.push({ page: u48(page, at), low: slot === 0 ? low : key })
      continue
    }
    const bytes = page.readUInt32LE(at)
    const flags = page.readUInt16LE(at + 4)
    const end = keyEnd + (flags === hasOverflow ? 8 : bytes)
    if (flags > hasOverflow || end > page.length) throw damaged()
    if (flags === 0) {
      visit(key, page.subarray(keyEnd, end))
      continue
    }
    const start = u48(page, keyEnd) * tree.pageBytes + headerBytes
    if (start + bytes > (tree.lastPage + 1) * tree.pageBytes) throw damaged()
    visit(key, read(file, start, bytes))
  }
  return children.map((child, at) => ({
    ...child,
    height: height - 1,
    high: children[at + 1]?.low ?? high,
  }))
}

function u48(bytes: Buffer, at: number): number {
  return bytes.readUIntLE(at, 6)
}

export function read(file: number, position: number, length: number): Buffer {
  const bytes = Buffer.allocUnsafe(length)
  const isWhole =
    Number.isSafeInteger(position) && readSync(file, bytes, 0, length, position) === length
  if (!isWhole) throw new DamagedPage('the file is too short')
  return bytes
}
