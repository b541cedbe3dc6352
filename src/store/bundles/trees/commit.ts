/** Checks an uploaded index, and builds the tree once all objects are there. Runs in a thread. */

import {
  chmodSync,
  constants,
  copyFileSync,
  linkSync,
  mkdirSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { fsyncDirSync } from '../../../base/files/fsync.ts'
import { bundlePathOf, type FileMount } from '../../../model/images/mounted-files.ts'
import { manifestBytesMax, parseManifest } from '../../../model/manifests/manifest.ts'
import { checkImageTree, configBytesMax } from '../images/config.ts'
import type { BundleLimits } from '../unpack.ts'
import {
  checkEntry,
  checkTree,
  indexBytesMax,
  invalid,
  isDirectory,
  leavesTree,
  parentOf,
  parsePage,
  quoted,
  rootIdOf,
  type TreeEntry,
} from './entries.ts'
import type { Missing } from './frames.ts'
import type { Layout } from './layout.ts'
import {
  checkSpace,
  diskBlockBytes,
  ifReadable,
  isIntact,
  pagesOf,
  readText,
  sizeOf,
} from './objects.ts'
import { flush, tryWhiteout } from './system.ts'

/** Keeps a list within a message between nodes. */
export const missingMax = 50_000
const manifestName = 'fnd.json'

/** Entries by the id of their page, in order. */
type Pages = ReadonlyMap<string, readonly TreeEntry[]>

interface Base {
  readonly hash: string
  readonly pages: ReadonlySet<string>
}

/** What the directory of a tree holds. */
interface Layer {
  readonly base?: string
  readonly entries: readonly TreeEntry[]
  /** Paths of the base that the tree does not have. */
  readonly hidden: readonly string[]
}

/** Each request of an upload needs the same pages. They go when the idle thread is stopped. */
let recentPages: Pages = new Map()

/** Throws `FndError`. */
export function commit(
  layout: Layout,
  hash: string,
  limits: BundleLimits,
  freeBytesMin: number,
): Missing {
  const isAbsent = (id: string) => !keepIfIntact(layout, id)
  if (isAbsent(rootIdOf(hash))) return { ids: [rootIdOf(hash)], bytes: 0 }
  const pageIds = pagesOf(layout, hash)
  const absent = pageIds.filter(isAbsent)
  if (absent.length > 0) return { ids: absent, bytes: 0 }
  const pages = readPages(layout, pageIds)
  recentPages = pages
  const entries = [...pages.values()].flat()
  checkTree(entries, limits)

  // The pages of a stored tree have been checked, and their objects are durable.
  const base = closestBase(layout, pages)
  const newPages = pageIds.filter(id => base?.pages.has(id) !== true)
  const unchecked = newPages.flatMap(id => pages.get(id) ?? [])
  unchecked.forEach(checkEntry)
  const missing = missingFiles(layout, unchecked)
  const bytes = missing.values().reduce((sum, size) => sum + size, 0)
  const whole: Layer = { entries, hidden: [] }
  const layer = (base && layerOver(layout, base, pages, entries)) ?? whole
  const blocks = missing.size + layer.entries.filter(isDirectory).length
  checkSpace(layout, bytes + blocks * diskBlockBytes, freeBytesMin)
  if (missing.size > 0) return { ids: missing.keys().take(missingMax).toArray(), bytes }

  const manifestId = entries.find(({ path }) => path === manifestName)?.id
  if (manifestId === undefined) throw invalid('fnd.json is missing at its root')
  // The files of a layer may be old objects, and no check of its base covers them.
  const ownIds = layer === whole ? [manifestId] : layer.entries.flatMap(({ id }) => id ?? [])
  const damaged = [...new Set(ownIds)].filter(isAbsent)
  if (damaged.length > 0) return { ids: damaged.slice(0, missingMax), bytes: 0 }
  checkManifest(layout, manifestId, entries, limits)
  const index = [rootIdOf(hash), ...newPages]
  if (!publish(layout, hash, layer, index)) publish(layout, hash, whole, index)
  return { ids: [], bytes: 0 }
}

/** Removes a damaged object, so that it can be received again. */
function keepIfIntact(layout: Layout, id: string): boolean {
  if (sizeOf(layout, id) === undefined) return false
  if (isIntact(layout, id)) return true
  rmSync(layout.object(id))
  return false
}

function readPages(layout: Layout, ids: readonly string[]): Pages {
  const bytes = ids.reduce((sum, id) => sum + (sizeOf(layout, id) ?? 0), 0)
  if (bytes > indexBytesMax) throw invalid('its index is too large')
  const read = (id: string) => recentPages.get(id) ?? parsePage(readText(layout, id, indexBytesMax))
  const pages = new Map(ids.map(id => [id, read(id)]))
  if (pages.size < ids.length) throw invalid('a page of its index appears twice')
  return pages
}

/** Sizes by id. */
function missingFiles(layout: Layout, entries: readonly TreeEntry[]): Map<string, number> {
  const missing = new Map<string, number>()
  for (const { path, id, bytes = 0 } of entries) {
    if (id === undefined) continue
    const size = sizeOf(layout, id)
    if (size === bytes) continue
    if (size !== undefined) {
      if (isIntact(layout, id)) throw invalid(`${quoted(path)} has ${size} bytes, not ${bytes}`)
      rmSync(layout.object(id))
    }
    missing.set(id, bytes)
  }
  return missing
}

function checkManifest(
  layout: Layout,
  id: string,
  entries: readonly TreeEntry[],
  { wasAccepted }: BundleLimits,
): void {
  const manifest = parseManifest(readText(layout, id, manifestBytesMax))
  // This covers the pages of the base too, which may be a tree of another kind.
  const link =
    manifest.kind === 'files' && manifest.hasOuterLinks ? undefined : entries.find(leavesTree)
  if (link !== undefined)
    throw invalid(`${quoted(link.path)} links to something outside of the bundle`)
  if (manifest.kind === 'static') return
  if (manifest.kind === 'image') {
    return checkImageTree(entries, configId => readText(layout, configId, configBytesMax))
  }
  if (manifest.kind === 'files') {
    // The daemon would follow a link on the host.
    const paths = new Set(entries.flatMap(({ path, target }) => (target === undefined ? path : [])))
    const absent = manifest.mounts.map(bundlePathOf).find(path => !paths.has(path))
    if (absent !== undefined) throw invalid(`${quoted(absent)} must be a file or a directory`)
    const isExpected = belongsToMounts(manifest.mounts)
    const extra = wasAccepted ? undefined : entries.find(entry => !isExpected(entry))
    if (extra !== undefined) throw invalid(`${quoted(extra.path)} belongs to none of its mounts`)
    return
  }
  const { kind, cwd } = manifest
  if (kind !== 'service') throw invalid('only a service or a site can be uploaded file by file')
  if (cwd && !entries.some(entry => entry.path === cwd && isDirectory(entry))) {
    throw invalid(`its cwd ${cwd} is not a directory`)
  }
}

/** fnd keeps its own files beside a container's copy, so a bundle may supply only the mounts. */
function belongsToMounts(mounts: readonly FileMount[]): (entry: TreeEntry) => boolean {
  const tops = new Set(mounts.map(bundlePathOf))
  const parents = new Set(tops.values().map(parentOf))
  return ({ path }) =>
    path === manifestName || parents.has(path) || tops.has(path.split('/', 2).join('/'))
}

/** The tree without a base that shares the most pages, if any shares one. */
function closestBase(layout: Layout, pages: Pages): Base | undefined {
  let closest: Base | undefined
  let sharedMax = 0
  for (const hash of layout.list().filter(one => layout.baseOf(one) === undefined)) {
    const own = ifReadable(() => pagesOf(layout, hash))
    const shared = own.filter(id => pages.has(id)).length
    if (shared <= sharedMax) continue
    closest = { hash, pages: new Set(own) }
    sharedMax = shared
  }
  return closest
}

/** Undefined if the tree differs so much that it should be the base of later versions. */
function layerOver(
  layout: Layout,
  base: Base,
  pages: Pages,
  entries: readonly TreeEntry[],
): Layer | undefined {
  const replacedIds = [...base.pages].filter(id => !pages.has(id))
  if (!replacedIds.every(id => keepIfIntact(layout, id))) return undefined
  const replaced = readPages(layout, replacedIds)
  const old = new Map([...replaced.values()].flat().map(entry => [entry.path, entry]))
  // A path that is looked up in the base must not lead through a link to the host's files.
  if (entries.some(one => isDirectory(one) && old.get(one.path)?.target !== undefined))
    return undefined
  if (old.values().some(leavesTree)) return undefined
  const changed = new Set([manifestName])
  for (const [pageId, page] of pages) {
    for (const { path, id, target } of base.pages.has(pageId) ? [] : page) {
      const was = old.get(path)
      if (was === undefined || was.id !== id || was.target !== target) changed.add(path)
      old.delete(path)
    }
  }
  if (changed.size + old.size > entries.length / 2) return undefined
  // What was below a directory that is gone needs no whiteout of its own.
  const dirs = new Set(['', ...entries.filter(isDirectory).map(({ path }) => path)])
  const hidden = [...old.keys()].filter(path => dirs.has(parentOf(path)))
  for (const path of hidden) changed.add(parentOf(path))
  // The loop also visits the parents that it adds.
  for (const path of changed) changed.add(parentOf(path))
  return { base: base.hash, entries: entries.filter(({ path }) => changed.has(path)), hidden }
}

/** Returns false if this host cannot make whiteouts. */
function publish(layout: Layout, hash: string, layer: Layer, index: readonly string[]): boolean {
  const draft = layout.newDraft()
  const files = `${draft}/files`
  try {
    makeDir(draft)
    createEntries(layout, layer.entries, files, linkOrCopy)
    if (!layer.hidden.every(path => tryWhiteout(`${files}/${path}`))) return false
    if (layer.base !== undefined) writeFileSync(`${draft}/base`, layer.base)
    flush(layout.dir, [
      ...[...index, ...layer.entries.flatMap(({ id }) => id ?? [])].map(id => layout.object(id)),
      ...layer.entries.flatMap(({ path, target }) => (target ? [] : `${files}/${path}`)),
      ...(layer.base === undefined ? [] : [`${draft}/base`]),
      layout.objects,
      files,
      draft,
    ])
    renameSync(draft, layout.tree(hash))
    fsyncDirSync(layout.dir)
    return true
  } finally {
    rmSync(draft, { recursive: true, force: true })
  }
}

/** Makes a copy of a stored tree that shares nothing with the store. */
export function copyOut(
  layout: Layout,
  hash: string,
  target: string,
  skipped: readonly string[] = [],
): void {
  const isCopied = ({ path }: TreeEntry) => !skipped.some(one => `${path}/`.startsWith(`${one}/`))
  const all = entriesOf(layout, hash)
  const manifestId = all.find(({ path }) => path === manifestName)?.id ?? ''
  const manifest = parseManifest(readText(layout, manifestId, manifestBytesMax))
  // Releases up to 0.8.0 stored mounted files with any other entries.
  const entries = manifest.kind === 'files' ? all.filter(belongsToMounts(manifest.mounts)) : all
  createEntries(layout, entries.filter(isCopied), target, copy)
}

export function entriesOf(layout: Layout, hash: string): TreeEntry[] {
  return [...readPages(layout, pagesOf(layout, hash)).values()].flat()
}

export function createEntries(
  layout: Layout,
  entries: readonly TreeEntry[],
  dir: string,
  createFile: (object: string, path: string) => void,
): void {
  makeDir(dir)
  for (const { path, id, target } of entries) {
    if (id !== undefined) createFile(layout.object(id), `${dir}/${path}`)
    else if (target !== undefined) symlinkSync(target, `${dir}/${path}`)
    else makeDir(`${dir}/${path}`)
  }
}

function makeDir(path: string): void {
  mkdirSync(path)
  chmodSync(path, 0o755)
}

function copy(object: string, path: string): void {
  copyFileSync(object, path, constants.COPYFILE_EXCL | constants.COPYFILE_FICLONE)
}

export function linkOrCopy(object: string, path: string): void {
  try {
    linkSync(object, path)
  } catch (cause) {
    // ext4 allows 65,000 links to a file, and some file systems none.
    const { code = '' } = cause as NodeJS.ErrnoException
    if (!['EMLINK', 'EPERM', 'ENOTSUP'].includes(code)) throw cause
    copy(object, path)
  }
}
