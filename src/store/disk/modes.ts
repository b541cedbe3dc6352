/**
 * File modes in the data directory. Everything is private, except what functions must read under
 * their own uids; that gets its mode from chmod, which the umask does not affect.
 */

import { chmodSync, lstatSync, readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { ignoreCodes } from '../../base/errors.ts'
import { lockFiles } from './lock.ts'

/** Replaces the inherited umask. SQLite and LMDB offer no other way to create private files. */
export function usePrivateUmask(): void {
  process.umask(0o077)
}

/** Corrects the modes that earlier releases derived from their umask. Call it under the lock. */
export function repairModes(dataDir: string): void {
  const storeFiles = namesIn(join(dataDir, 'store')).map(name => join('store', name))
  for (const name of [...lockFiles, ...storeFiles]) {
    const found = lstatSync(join(dataDir, name), { throwIfNoEntry: false })
    if (found?.isFile() && (found.mode & 0o077) !== 0) chmodIfOwner(join(dataDir, name), 0o600)
  }
  const bundlesDir = join(dataDir, 'bundles')
  for (const name of namesIn(bundlesDir).filter(one => /^sha256-\w+$/.test(one))) {
    // All directories of a bundle were created under one umask, so the top one stands for them.
    if (lacksBits(join(bundlesDir, name), 0o055)) makeTreeReadable(join(bundlesDir, name))
  }
  if (!lacksBits(bundlesDir, 0o011)) return
  // The directory may hold the operator's own files, which only its mode protects.
  const isExposed = (name: string) => (lstatSync(join(dataDir, name)).mode & 0o007) !== 0
  if (lacksBits(dataDir, 0o011) && !namesIn(dataDir).some(isExposed)) chmodIfOwner(dataDir, 0o711)
  chmodIfOwner(bundlesDir, 0o711)
}

/** Changes the top directory last, so that an interrupted repair is repeated. */
function makeTreeReadable(dir: string): void {
  for (const entry of readdirSync(dir, { withFileTypes: true })) {
    if (entry.isDirectory()) makeTreeReadable(join(dir, entry.name))
  }
  chmodIfOwner(dir, 0o755)
}

function lacksBits(path: string, bits: number): boolean {
  const found = statSync(path, { throwIfNoEntry: false })
  return found !== undefined && (found.mode & bits) !== bits
}

function namesIn(dir: string): string[] {
  return statSync(dir, { throwIfNoEntry: false })?.isDirectory() ? readdirSync(dir) : []
}

/** A volume that is shared through a group may belong to another user, who decides its modes. */
function chmodIfOwner(path: string, mode: number): void {
  ignoreCodes(['EPERM'], () => chmodSync(path, mode))
}
