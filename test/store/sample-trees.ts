/** Builds trees in memory, and sends them to a store. */
import { lstatSync, readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { join } from 'node:path'
import type { Bundles } from '../../src/store/bundles/bundles.ts'
import {
  buildIndex,
  completeEntries,
  objectId,
  type TreeEntry,
} from '../../src/store/bundles/trees/entries.ts'
import { copyTree, frameOf, packBlock } from '../../src/store/bundles/trees/frames.ts'

export const treeLimits = { bytesMax: 20_000_000, filesMax: 1000 }
const manifest = JSON.stringify({ version: 1, kind: 'service', processes: { web: 'serve' } })

/** A name that ends in `/` is a directory, `-> ` starts a link, and `#!` an executable. */
export type TreeFiles = Readonly<Record<string, string>>

export interface SampleTree {
  readonly hash: string
  readonly objects: Map<string, Uint8Array>
}

export function treeOf(files: TreeFiles, change = (entries: TreeEntry[]) => entries): SampleTree {
  const objects = new Map<string, Uint8Array>()
  const entries = Object.entries({ 'fnd.json': manifest, ...files }).map(([path, text]) => {
    if (path.endsWith('/')) return { path: path.slice(0, -1) }
    if (text.startsWith('-> ')) return { path, target: text.slice(3) }
    const id = objectId(Bun.SHA256.hash(text, 'hex'), text.startsWith('#!'))
    objects.set(id, Buffer.from(text))
    return { path, id, bytes: Buffer.byteLength(text) }
  })
  const index = buildIndex(change(completeEntries(entries)))
  return { hash: index.hash, objects: new Map([...objects, ...index.objects]) }
}

/** Enough paths for several pages, but few objects. */
export const packages: TreeFiles = Object.fromEntries(
  Array.from({ length: 400 }, (_, at) => [`lib/${at % 20}/${at}.js`, `module ${at % 7}`]),
)

export function framesOf({ objects }: SampleTree, ids: readonly string[]): Uint8Array[] {
  const frames: Uint8Array[] = []
  for (let cursor = { at: 0, offset: 0 }; cursor.at < ids.length;) {
    const { block, next } = packBlock(ids, cursor, id => objects.get(id) ?? new Uint8Array())
    frames.push(frameOf(Bun.zstdCompressSync(block)))
    cursor = next
  }
  return frames
}

/** Returns the ids that the store asked for. */
export async function sendTree(to: Pick<Bundles, 'putTree'>, tree: SampleTree): Promise<string[]> {
  const sent: string[] = []
  await copyTree(({ ids }) => {
    sent.push(...ids)
    return to.putTree(tree.hash, framesOf(tree, ids), treeLimits)
  })
  return sent
}

/** The files, links, empty directories and whiteouts below `dir`, without the manifest. */
export function readTree(dir: string, below = ''): Record<string, string> {
  const names = readdirSync(join(dir, below))
  const found: Record<string, string> = names.length === 0 ? { [`${below}/`]: '' } : {}
  for (const path of names.map(name => join(below, name)).filter(one => one !== 'fnd.json')) {
    const stat = lstatSync(join(dir, path))
    if (stat.isDirectory()) Object.assign(found, readTree(dir, path))
    else if (stat.isSymbolicLink()) found[path] = `-> ${readlinkSync(join(dir, path))}`
    else found[path] = stat.isFile() ? readFileSync(join(dir, path), 'utf8') : 'whiteout'
  }
  return found
}
