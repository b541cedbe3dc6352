/** A bundle as a directory with its `fnd.json`. Packed again unchanged, it has the same hash. */
import { chmodSync, lstatSync, mkdirSync, readdirSync, readlinkSync } from 'node:fs'
import { join, relative } from 'node:path'
import { parseManifest } from '../../store/manifest.ts'
import { bundleFilesMax } from '../../store/state/objects.ts'
import { unpack } from '../../store/unpack.ts'
import type { BundleContent, BundleFile, BundleLink } from '../bundle.ts'
import { readTextFile } from '../env-file.ts'

export async function unpackBundle(tar: AsyncIterable<Uint8Array>, dir: string): Promise<void> {
  mkdirSync(dir, { recursive: true })
  await unpack(tar, dir, { bytesMax: Number.MAX_SAFE_INTEGER, filesMax: bundleFilesMax })
  for (const file of pathsBelow(dir)) {
    const stat = lstatSync(file)
    if (stat.isFile()) chmodSync(file, stat.mode | 0o200)
  }
}

export function unpackedBundle(dir: string): BundleContent {
  const manifestPath = join(dir, 'fnd.json')
  const text = readTextFile(manifestPath)
  parseManifest(text)
  const files: BundleFile[] = []
  const links: BundleLink[] = []
  for (const file of pathsBelow(dir).filter(one => one !== manifestPath)) {
    const path = relative(dir, file)
    const stat = lstatSync(file)
    const isExecutable = (stat.mode & 0o100) !== 0
    if (stat.isSymbolicLink()) links.push({ path, target: readlinkSync(file) })
    else if (stat.isFile()) files.push({ path, content: { file, bytes: stat.size }, isExecutable })
  }
  // The manifest is taken as it is written: the order of its fields is part of the hash.
  return { manifest: JSON.parse(text), files, links, inputs: [] }
}

function pathsBelow(dir: string): string[] {
  return readdirSync(dir, { withFileTypes: true }).flatMap(one =>
    one.isDirectory() ? pathsBelow(join(dir, one.name)) : join(dir, one.name),
  )
}
