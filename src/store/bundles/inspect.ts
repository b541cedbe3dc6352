/**
 * Checks a stored bundle. The modification time of its stamp file says when it last passed, and
 * only a full check hashes the files that have not changed since. See docs/decisions/0025.
 */
import { appendFileSync, readFileSync, utimesSync } from 'node:fs'
import { FndError } from '../../base/errors.ts'
import {
  Comparison,
  type Difference,
  type Effort,
  isTiny,
  statOf,
  TooLarge,
  unlessDamaged,
} from './compare.ts'
import { parsePage, parseRoot, rootIdOf, type TreeEntry } from './trees/entries.ts'
import { Layout } from './trees/layout.ts'

export interface Findings {
  /** The damaged originals: the tar, or the objects of a tree, which may also be missing. */
  readonly originals: readonly string[]
  /** What is wrong with the directory that instances use. Undefined if there is no list for it. */
  readonly differences: readonly Difference[] | undefined
}

/** A brief check covers about a thousand files. */
export const briefPagesMax = 8
const briefListBytesMax = 128 * 1024
const hurriedFilesMin = 100

/** Thrown by a brief check of a bundle that has many files. */
export class TooManyFiles extends TooLarge {}

export function isClean({ originals, differences }: Findings): boolean {
  return originals.length === 0 && differences?.length === 0
}

/** The list of the files that were unpacked from a tar, which is also its stamp. */
export function listPathOf(dir: string, hash: string): string {
  return `${dir}/${hash}.json`
}

export function inspectBundle(dir: string, hash: string, effort: Effort): Findings {
  const layout = new Layout(`${dir}/trees`)
  const isTree = statOf(layout.tree(hash)) !== undefined
  return isTree ? inspectTree(layout, hash, effort) : inspectUnpacked(dir, hash, effort)
}

function inspectUnpacked(dir: string, hash: string, effort: Effort): Findings {
  const startedMs = Date.now()
  const list = listPathOf(dir, hash)
  const entries = readList(list, effort)
  const verifiedMs = verifiedMsOf(list)
  const comparison = comparisonFor(entries ?? [], effort)
  const tar = `${dir}/${hash}.tar`
  const stats = statOf(tar)
  // The first releases kept no tar, so nothing says what such a bundle should hold.
  if (stats === undefined && entries === undefined) return { originals: [], differences: [] }
  const differences = entries && comparison.differences([`${dir}/${hash}`], entries, [verifiedMs])
  const isTarIntact = !stats || comparison.isIntact(tar, stats, rootIdOf(hash), verifiedMs)
  const findings = { originals: isTarIntact ? [] : [`${hash}.tar`], differences }
  if (!effort.isBrief && entries !== undefined) stamp(list, isClean(findings) ? startedMs : 0)
  return findings
}

export function inspectTree(layout: Layout, hash: string, effort: Effort): Findings {
  const startedMs = Date.now()
  const { entries, damaged } = readIndex(layout, hash, effort)
  if (damaged.length > 0) return { originals: damaged, differences: undefined }
  const base = unlessDamaged(() => layout.baseOf(hash))
  const trees = base === undefined ? [hash] : [hash, base]
  const [own = 0, ofBase = 0] = trees.map(one => verifiedMsOf(layout.stamp(one)))
  const comparison = comparisonFor(entries, effort)
  const layers = trees.map(one => layout.files(one))
  const differences = comparison.differences(layers, entries, [own, Math.max(own, ofBase)])
  // An object is the file that was just compared, unless their hard link has been broken. Where
  // time matters and nothing else is wrong, a file that has other links is assumed to be one.
  const isHurried = !effort.isFull && differences.length === 0 && entries.length > hurriedFilesMin
  const originals = [...new Set(entries.flatMap(({ id }) => id ?? []))].filter(id => {
    if (isHurried && comparison.linked.has(id)) return false
    const stats = statOf(layout.object(id))
    return !stats || !comparison.isIntact(layout.object(id), stats, id, Math.max(own, ofBase))
  })
  const findings = { originals, differences }
  if (effort.isBrief) return findings
  if (isClean(findings)) stamp(layout.stamp(hash), startedMs)
  else for (const one of trees) stamp(layout.stamp(one), 0)
  return findings
}

/** The entries of a tree, and the ids of the parts of its index that are damaged or missing. */
export function readIndex(layout: Layout, hash: string, { isBrief }: Effort = {}) {
  const damaged: string[] = []
  const read = <T>(id: string, parse: (text: string) => T[]): T[] => {
    const bytes = unlessDamaged(() => readFileSync(layout.object(id)))
    if (bytes && id.startsWith(Bun.SHA256.hash(bytes, 'hex'))) return parse(bytes.toString())
    damaged.push(id)
    return []
  }
  const pages = read(rootIdOf(hash), parseRoot)
  if (isBrief && pages.length > briefPagesMax) throw new TooManyFiles()
  return { entries: pages.flatMap(id => read(id, parsePage)), damaged }
}

/** Undefined if the bundle has many files, or no list of them. */
export function briefEntriesOf(dir: string, hash: string): TreeEntry[] | undefined {
  const layout = new Layout(`${dir}/trees`)
  try {
    if (statOf(layout.tree(hash))) return readIndex(layout, hash, { isBrief: true }).entries
    return readList(listPathOf(dir, hash), { isBrief: true })
  } catch (cause) {
    if (cause instanceof TooManyFiles) return undefined
    throw cause
  }
}

function readList(path: string, { isBrief }: Effort): TreeEntry[] | undefined {
  if (isBrief && (statOf(path)?.size ?? 0) > briefListBytesMax) throw new TooManyFiles()
  try {
    return parsePage(unlessDamaged(() => readFileSync(path, 'utf8')) ?? '')
  } catch (cause) {
    if (cause instanceof FndError) return undefined
    throw cause
  }
}

function comparisonFor(entries: readonly TreeEntry[], effort: Effort): Comparison {
  return new Comparison(isTiny(entries) ? { ...effort, isFull: true } : effort)
}

function verifiedMsOf(path: string): number {
  const stampMs = statOf(path)?.mtimeMs ?? 0
  // After the clock was set back, a new change would seem to be older than the stamp.
  return stampMs > Date.now() + 1 ? 0 : stampMs
}

function stamp(path: string, atMs: number): void {
  try {
    appendFileSync(path, '')
    utimesSync(path, new Date(atMs), new Date(atMs))
  } catch (cause) {
    // The disk is full, or the bundle has been removed. The next check only hashes more.
    if (Object(cause).syscall === undefined) throw cause
  }
}
