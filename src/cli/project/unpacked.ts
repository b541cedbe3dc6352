/** Converts between a bundle and a directory with its `fnd.json`, preserving the bundle's hash. */

import { chmodSync, lstatSync, mkdirSync, readdirSync, readlinkSync } from 'node:fs'
import { join } from 'node:path'
import type { BundleContent, BundleFile, BundleLink } from '../../bundler/bundle.ts'
import { checkLocalName, relativePath, slashed } from '../../bundler/platform.ts'
import { isExecutableAt } from '../../bundler/script.ts'
import { parseManifest } from '../../model/manifests/manifest.ts'
import { treeFilesMax } from '../../model/objects.ts'
import { type BundleLimits, unpack } from '../../store/bundles/unpack.ts'
import { readTextFile } from '../env-file.ts'

export async function unpackBundle(
  tar: AsyncIterable<Uint8Array>,
  dir: string,
  allowedLinks: BundleLimits['allowedLinks'] = 'system',
): Promise<void> {
  mkdirSync(dir, { recursive: true })
  // A tree may have as many directories as files.
  const limits = { bytesMax: Number.MAX_SAFE_INTEGER, filesMax: 2 * treeFilesMax }
  await unpack(tar, dir, { ...limits, allowedLinks, checkName: checkLocalName })
  for (const file of pathsBelow(dir)) {
    const stat = lstatSync(file)
    if (stat.isFile()) chmodSync(file, stat.mode | 0o200)
  }
}

export function readBundleDir(dir: string): BundleContent {
  const manifestPath = join(dir, 'fnd.json')
  const text = readTextFile(manifestPath)
  parseManifest(text)
  const files: BundleFile[] = []
  const links: BundleLink[] = []
  const dirs: string[] = []
  for (const file of pathsBelow(dir).filter(one => one !== manifestPath)) {
    const path = relativePath(dir, file)
    const stat = lstatSync(file)
    const isExecutable = stat.isFile() && isExecutableAt(file, stat.mode & 0o100)
    if (stat.isSymbolicLink()) links.push({ path, target: slashed(readlinkSync(file)) })
    else if (stat.isFile()) files.push({ path, content: { file, bytes: stat.size }, isExecutable })
    else if (stat.isDirectory()) dirs.push(path)
  }
  // The manifest is taken as it is written: the order of its fields is part of the hash.
  return { manifest: JSON.parse(text), files, links, dirs, inputs: [] }
}

function pathsBelow(dir: string): string[] {
  return readdirSync(dir, { withFileTypes: true }).flatMap(one => [
    join(dir, one.name),
    ...(one.isDirectory() ? pathsBelow(join(dir, one.name)) : []),
  ])
}
