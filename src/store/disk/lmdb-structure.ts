/**
 * Checks the structure of an LMDB file before LMDB opens it, because LMDB follows any offset in a
 * page, and the process then dies of a signal. The rows are left to their checksums.
 */
import { closeSync, fstatSync, openSync, statSync } from 'node:fs'
import { StartError } from '../../base/errors.ts'
import { recoveryHint } from '../log/records.ts'
import { DamagedPage, headerBytes, metaBytes, nodeBytes, pageFlags, read } from './lmdb-pages.ts'

interface Walk {
  readonly file: number
  readonly pageBytes: number
  readonly lastPage: number
  readonly transaction: number
  /** Pages with their heights: 1 for a leaf, and 0 for the first page of a long value. */
  readonly pending: [page: number, height: number][]
}

/** Offsets of the two trees in a meta page. */
const trees = { free: 48, rows: 96 }
const nodeFlags = { overflow: 1, namedTree: 2 }
const treeBytes = 48
/** The page number, transaction and page count of a long value. */
const overflowBytes = 24
/** LMDB may omit unused pages at the end of the file, but not this many. */
const omittedPagesMax = 2 ** 20

/** Reads at most `pagesMax` pages, those near the roots first. Throws `StartError`. */
export function checkStructure(path: string, pagesMax = Infinity): void {
  if (!statSync(path, { throwIfNoEntry: false })?.size) return
  using opened = new DisposableStack()
  try {
    const walk = beginWalk(opened.adopt(openSync(path, 'r'), closeSync))
    const seen = new Set<number>()
    for (const [page, height] of walk.pending) {
      if (seen.size === pagesMax) break
      if (seen.has(page)) throw new DamagedPage(`page ${page} is used twice`)
      seen.add(page)
      if (!isValidPage(walk, page, height)) throw new DamagedPage(`page ${page} is not valid`)
    }
  } catch (cause) {
    if (!(cause instanceof DamagedPage)) throw cause
    throw new StartError(`${path} is damaged (${cause.message}). ${recoveryHint}`, { cause })
  }
}

function beginWalk(file: number): Walk {
  const invalid = new DamagedPage('its header is not valid')
  const first = read(file, 0, metaBytes)
  const pageBytes = first.readUInt32LE(48)
  const second = read(file, pageBytes, metaBytes)
  const isMeta = (page: Buffer) =>
    page.readUInt16LE(18) === pageFlags.meta &&
    page.readUInt32LE(28) === 2 &&
    page.readUInt32LE(48) === pageBytes &&
    // The flags of the trees: only the free pages have numbers as keys, and nothing is encrypted.
    (page.readUInt16LE(trees.free + 4) & 0x207f) === 8 &&
    page.readUInt16LE(trees.rows + 4) === 0
  const lead = u64(first, 152) - u64(second, 152)
  // Commits alternate between the two. A compacted copy has used only the second.
  const isInStep = Math.abs(lead) <= 1 || u64(first, 152) === 0
  if (!isMeta(first) || !isMeta(second) || !isInStep) throw invalid
  const meta = lead > 0 ? first : second
  const [lastPage, transaction] = [u64(meta, 144), u64(meta, 152)]
  if (lastPage < 1 || lastPage > fstatSync(file).size / pageBytes + omittedPagesMax) throw invalid
  const walk: Walk = { file, pageBytes, lastPage, transaction, pending: [] }
  for (const at of Object.values(trees)) {
    const height = meta.readUInt16LE(at + 6)
    const hasRoot = meta.readBigInt64LE(at + 40) !== -1n
    if (hasRoot !== height > 0) throw invalid
    if (hasRoot) walk.pending.push([u64(meta, at + 40), height])
  }
  return walk
}

/** Adds the pages that it refers to. */
function isValidPage(walk: Walk, number: number, height: number): boolean {
  const { file, pageBytes, lastPage, transaction } = walk
  if (number > lastPage) return false
  const page = read(file, number * pageBytes, height === 0 ? headerBytes : pageBytes)
  const kind = [pageFlags.overflow, pageFlags.leaf][height] ?? pageFlags.branch
  // LMDB would write into its read-only map if a page seemed to belong to a later transaction.
  if (u64(page, 0) !== number || u64(page, 8) > transaction) return false
  if (page.readUInt16LE(18) !== kind) return false
  if (height === 0) return number + page.readUInt32LE(20) <= lastPage + 1
  const slotsEnd = headerBytes + page.readUInt16LE(20)
  const nodesStart = headerBytes + page.readUInt16LE(22)
  if (slotsEnd % 2 !== 0 || slotsEnd > nodesStart || nodesStart > pageBytes) return false
  let usedBytes = 0
  for (let slot = headerBytes; slot < slotsEnd; slot += 2) {
    const at = headerBytes + page.readUInt16LE(slot)
    if (at < nodesStart || at % 2 !== 0 || at + nodeBytes > pageBytes) return false
    const end = endOfNode(walk, page, at, height)
    if (end > pageBytes) return false
    usedBytes += end - at + (end % 2)
  }
  // LMDB leaves no gaps between the nodes.
  return usedBytes === pageBytes - nodesStart
}

/** Infinity if the node is not valid. */
function endOfNode(walk: Walk, page: Buffer, at: number, height: number): number {
  const keyEnd = at + nodeBytes + page.readUInt16LE(at + 6)
  if (height > 1) {
    walk.pending.push([page.readUIntLE(at, 6), height - 1])
    return keyEnd
  }
  const [bytes, flags] = [page.readUInt32LE(at), page.readUInt16LE(at + 4)]
  if (flags === 0 || (flags === nodeFlags.namedTree && bytes === treeBytes)) return keyEnd + bytes
  if (flags !== nodeFlags.overflow || keyEnd + overflowBytes > page.length) return Infinity
  const first = u64(page, keyEnd)
  if (first + (headerBytes + bytes) / walk.pageBytes > walk.lastPage + 1) return Infinity
  walk.pending.push([first, 0])
  return keyEnd + overflowBytes
}

function u64(bytes: Buffer, at: number): number {
  return bytes.readUInt32LE(at) + bytes.readUInt32LE(at + 4) * 2 ** 32
}
