/**
 * The index of a tree: its entries, sorted by path and cut into pages, and a root that lists the
 * pages. Paths decide where a page ends, so a changed file changes one page and the root.
 */
import { FndError } from '../../../base/errors.ts'
import { entryPath, isOuterLink } from '../../../model/manifests/manifest.ts'

/** A file has `id` and `bytes`, a link has `target`, and a directory has neither. */
export interface TreeEntry {
  readonly path: string
  readonly id?: string
  readonly bytes?: number
  readonly target?: string
}

export interface TreeIndex {
  /** The bundle's name, `sha256-<hex>`. */
  readonly hash: string
  /** The root and the pages, by id. */
  readonly objects: ReadonlyMap<string, Uint8Array>
}

/** All pages of a tree together. */
export const indexBytesMax = 128 * 2 ** 20
export const rootBytesMax = 2 ** 20
const entriesPerPage = 128
const linkBytesMax = 4095
const idPattern = /^[0-9a-f]{64}x?$/

/** Hard links share their mode, so an executable file is an object of its own. */
export function objectId(sha256: string, isExecutable: boolean): string {
  return isExecutable ? `${sha256}x` : sha256
}

export function isObjectId(value: unknown): value is string {
  return typeof value === 'string' && idPattern.test(value)
}

export function rootIdOf(hash: string): string {
  return hash.slice('sha256-'.length)
}

/** `''` for a name at the root. */
export function parentOf(path: string): string {
  return path.slice(0, Math.max(path.lastIndexOf('/'), 0))
}

/** Sorts the entries, and adds the directories above them that are missing. */
export function completeEntries(given: readonly TreeEntry[]): TreeEntry[] {
  const entries = [...given]
  const dirs = new Set(['', ...given.filter(isDirectory).map(({ path }) => path)])
  for (const { path } of entries) {
    const parent = parentOf(path)
    if (dirs.has(parent)) continue
    dirs.add(parent)
    entries.push({ path: parent })
  }
  return entries.sort((a, b) => (a.path < b.path ? -1 : 1))
}

export function isDirectory({ id, target }: TreeEntry): boolean {
  return id === undefined && target === undefined
}

export function buildIndex(sorted: readonly TreeEntry[]): TreeIndex {
  const objects = new Map<string, Uint8Array>()
  const add = (value: unknown): string => {
    const bytes = Buffer.from(JSON.stringify(value))
    const id = Bun.SHA256.hash(bytes, 'hex')
    objects.set(id, bytes)
    return id
  }
  const pages: string[] = []
  let start = 0
  sorted.forEach(({ path }, at) => {
    if (at < sorted.length - 1 && Bun.hash.crc32(path) % entriesPerPage !== 0) return
    pages.push(add(sorted.slice(start, at + 1)))
    start = at + 1
  })
  return { hash: `sha256-${add({ version: 1, pages })}`, objects }
}

/** Returns the ids of the pages. Throws `FndError`. */
export function parseRoot(text: string): string[] {
  const { version, pages } = Object(parseJson(text))
  if (version === 1 && Array.isArray(pages) && pages.every(isObjectId)) return pages
  throw invalid('the root of its index must have version 1 and list pages')
}

/** Checks only the types. Throws `FndError`. */
export function parsePage(text: string): TreeEntry[] {
  const page = parseJson(text)
  if (Array.isArray(page) && page.every(isEntry)) return page
  throw invalid('a page of its index is not a list of files, links and directories')
}

function isEntry(value: unknown): value is TreeEntry {
  const { path, id, bytes, target } = Object(value)
  if (typeof path !== 'string') return false
  if (id === undefined)
    return bytes === undefined && ['string', 'undefined'].includes(typeof target)
  return isObjectId(id) && Number.isSafeInteger(bytes) && bytes >= 0 && target === undefined
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    throw invalid('its index is not JSON')
  }
}

/** Throws `FndError` unless the entries form a tree within the limits. */
export function checkTree(
  entries: readonly TreeEntry[],
  limits: { readonly bytesMax: number; readonly filesMax: number },
): void {
  const dirs = new Set([''])
  let previous = ''
  let bytes = 0
  for (const entry of entries) {
    const { path } = entry
    if (path <= previous) throw invalid(`${quoted(path)} is out of order, or appears twice`)
    // So nothing is below a link, and nothing is written through one.
    if (!dirs.has(parentOf(path))) throw invalid(`${quoted(path)} is not in a directory`)
    if (isDirectory(entry)) dirs.add(path)
    bytes += entry.bytes ?? 0
    previous = path
  }
  const dirCount = dirs.size - 1
  if (Math.max(entries.length - dirCount, dirCount) > limits.filesMax) {
    throw new FndError('bundle-too-large', { detail: `at most ${limits.filesMax} files` })
  }
  if (bytes > limits.bytesMax) {
    throw new FndError('bundle-too-large', { detail: `at most ${limits.bytesMax} bytes` })
  }
}

/** Throws `FndError` if the entry's path could lead out of the tree, or its link cannot be made. */
export function checkEntry({ path, target }: TreeEntry): void {
  if (!path.isWellFormed() || entryPath(path) !== path) {
    throw invalid(
      `the path ${quoted(path)} must be relative, without .. or \\, ` +
        'and have at most 1024 bytes and 32 levels',
    )
  }
  if (target === undefined) return
  const bytes = Buffer.byteLength(target)
  if (bytes === 0 || bytes > linkBytesMax || target.includes('\0') || !target.isWellFormed())
    throw invalid(`${quoted(path)} must link to a path of at most ${linkBytesMax} bytes`)
}

export function leavesTree({ path, target }: TreeEntry): boolean {
  return target !== undefined && isOuterLink(path, target)
}

export function quoted(path: string): string {
  return JSON.stringify(path.slice(0, 200))
}

export function invalid(detail: string): FndError {
  return new FndError('bundle-invalid', { detail })
}
