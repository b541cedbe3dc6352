/**
 * A claim marks a container's copies of mounted files as wanted by a volume. A claimed directory is
 * not deleted with its container, but moved to `written-uploads`, where the volume finds it. The
 * claim is a file, so it outlasts a crash of fnd.
 */

import { existsSync, readFileSync, rmSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { readTextIfExists, replaceFile } from '../../../base/files/fsync.ts'
import * as is from '../../../base/shape.ts'
import { bundlePathOf } from '../../../model/images/mounted-files.ts'
import { parseManifest } from '../../../model/manifests/manifest.ts'
import { isMountTarget } from '../../../model/settings/container-setting-types.ts'
import { statOf, unlessDamaged } from '../../../store/bundles/compare.ts'

export type UploadClaim = is.Infer<typeof isUploadClaim>
const isUploadClaim = is.object({
  fnId: is.text,
  /** The bundle from which the files were copied. */
  hash: is.text,
  /** The path in the bundle of each claimed mount, by its path in the container. */
  mounts: is.record(is.text),
  /** All mount points of the container. A copy has only placeholders where they cover it. */
  targets: is.array(is.text),
})

/** Relative to a data directory. */
export const writtenUploadsDir = 'written-uploads'

export function writtenUploadsDirOf(dataDir: string): string {
  return resolve(dataDir, writtenUploadsDir)
}

export function claimFileOf(dir: string): string {
  return join(dir, 'claim.json')
}

/**
 * A container that 0.8.0 started may have a `claim.json` from its bundle. Unlike a claim that fnd
 * has written, such a file is never private.
 */
export function readClaim(dir: string): UploadClaim | 'damaged' | undefined {
  const stats = statOf(claimFileOf(dir))
  if (stats === undefined) return undefined
  if (!stats.isFile() || (stats.mode & 0o077) !== 0) return 'damaged'
  const value = parseJson(unlessDamaged(() => readFileSync(claimFileOf(dir), 'utf8')) ?? '')
  if (!isUploadClaim(value)) return 'damaged'
  const areInside = Object.entries(value.mounts).every(one => isMountOfCopy(dir, ...one))
  return areInside ? value : 'damaged'
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}

function isMountOfCopy(dir: string, target: string, path: string): boolean {
  if (!isMountTarget(target) || path !== bundlePathOf({ target }, Number.parseInt(path, 10)))
    return false
  return [dirname(path), path].every(one => !statOf(join(dir, one))?.isSymbolicLink())
}

/** Returns whether the container with this directory has a writable copy at one of the targets. */
export function addClaim(
  dir: string,
  source: Omit<UploadClaim, 'mounts'>,
  targets: readonly string[],
): boolean {
  const text = readTextIfExists(join(dir, 'fnd.json'))
  const manifest = text === undefined ? undefined : parseManifest(text)
  if (manifest?.kind !== 'files') return false
  const wanted = manifest.mounts.flatMap((mount, index) => {
    const path = bundlePathOf(mount, index)
    const isWanted = !mount.isReadOnly && targets.includes(mount.target)
    return isWanted && existsSync(join(dir, path)) ? [[mount.target, path] as const] : []
  })
  const present = readClaim(dir)
  const known = typeof present === 'object' ? present.mounts : {}
  if (wanted.some(([target]) => !(target in known))) {
    const all = [...source.targets, ...manifest.mounts.map(one => one.target)]
    const claim: UploadClaim = {
      ...source,
      targets: all,
      mounts: { ...known, ...Object.fromEntries(wanted) },
    }
    if (present === 'damaged') rmSync(claimFileOf(dir), { recursive: true })
    replaceFile(claimFileOf(dir), JSON.stringify(claim))
  }
  return wanted.length > 0
}
