/** Stored trees as streams: a tar for `fnd export`, and the parts of a backup. */
import { createReadStream } from 'node:fs'
import { packTar, type TarEntry } from '../../../base/streams/tar.ts'
import type { BackupPart } from '../../snapshot/backup.ts'
import { rootIdOf } from './entries.ts'
import type { Trees } from './trees.ts'

const largeObjectBytes = 2 ** 19

export function tarOfTree(trees: Trees, hash: string): AsyncGenerator<Uint8Array> {
  return packTar(entriesOf(trees, hash))
}

async function* entriesOf(trees: Trees, hash: string): AsyncGenerator<TarEntry> {
  for await (const { entries } of trees.pages(hash)) {
    for (const { path: name, id, bytes: size = 0, target: linkname } of entries) {
      if (id !== undefined) {
        const header = { name, size, mode: id.endsWith('x') ? 0o755 : 0o644 }
        yield { header, content: () => createReadStream(trees.layout.object(id)) }
      } else if (linkname === undefined) yield { header: { name, type: 'directory' } }
      else yield { header: { name, type: 'symlink', linkname } }
    }
  }
}

/**
 * One part for each tree, with the objects that no earlier part has. A backup begins with the size
 * and hash of each part, so the frames are made twice; keeping them would take disk space.
 */
export async function partsOfTrees(trees: Trees, hashes: readonly string[]): Promise<BackupPart[]> {
  const seen = new Set<string>()
  const parts: BackupPart[] = []
  for (const hash of hashes) {
    const groups = await groupNewObjects(trees, hash, seen)
    const chunks = () => readGroups(trees, groups)
    const hasher = new Bun.CryptoHasher('sha256')
    let bytes = 0
    for await (const frame of chunks()) {
      hasher.update(frame)
      bytes += frame.length
    }
    const sha256 = hasher.digest('hex')
    parts.push({ path: `bundles/${hash}.tree`, bytes, sha256, chunks })
  }
  return parts
}

/**
 * The objects themselves decide where a group ends. A changed file therefore changes the frames of
 * only one group, and an off-site backup need not upload the others again.
 */
async function groupNewObjects(trees: Trees, hash: string, seen: Set<string>): Promise<string[][]> {
  const groups: string[][] = [[]]
  const add = (id: string | undefined, bytes = 0): void => {
    if (id === undefined || seen.has(id)) return
    seen.add(id)
    const isLarge = bytes >= largeObjectBytes
    if (isLarge) groups.push([])
    groups.at(-1)?.push(id)
    if (isLarge || id.startsWith('00')) groups.push([])
  }
  add(rootIdOf(hash))
  for await (const { id, entries } of trees.pages(hash)) {
    add(id)
    for (const entry of entries) add(entry.id, entry.bytes)
  }
  return groups
}

/** An empty chunk marks the end of each group. */
async function* readGroups(trees: Trees, groups: readonly string[][]): AsyncGenerator<Uint8Array> {
  for (const ids of groups) {
    yield* trees.read(ids)
    yield new Uint8Array(0)
  }
}
