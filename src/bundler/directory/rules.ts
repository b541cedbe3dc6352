/** What is left out of a directory unless the project asks for it. */

import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import ignore, { type Ignore } from 'ignore'
import { withLineFeeds } from '../../base/text.ts'
import { isBackupOrItsKey } from '../backup-files.ts'
import { ignoresCase, isFileManagerData, slashed } from '../platform.ts'

export type LeftOutReason =
  | 'version control'
  | 'environment file'
  | 'private key'
  | 'build cache'
  | 'file manager data'
  | 'tokens of fnd login'
  | 'data directory of fnd'
  | 'backup of fnd, or its key'
  | 'socket, pipe or device'
  | 'dotfile'
  | 'project file'
  | 'deployment file'
  | 'circular link'
  | 'dangling link'
  | 'link to outside the project'
  | 'unused workspace package'
  | '.fndignore'

const versionControl = new Set(['.git', '.hg', '.svn', '.jj', '.bzr'])
const caches = new Set([
  '__pycache__',
  '.eslintcache',
  '.mypy_cache',
  '.parcel-cache',
  '.pytest_cache',
  '.ruff_cache',
  '.turbo',
])
const nestedCaches =
  /\/(?:\.(?:next|angular|nx)\/cache|\.next\/dev|node_modules\/\.(?:cache|vite))$/
/** A deploy writes to it, and it is inside a project that is the home directory. */
const ownCache = '/fnd/hashes'
/** Installed packages may need the keys and `.env` files that they ship. */
const installed = /\/(?:node_modules|site-packages|vendor)\//
const keyStores = /^id_(?:rsa|dsa|ecdsa|ed25519)$|^\.ssh$|\.(?:p12|pfx|ppk)$/
/** Certificates and public keys have these names too, so the content decides. */
const maybeKeys = /\.(?:pem|key)$/

export function isVersionControl(name: string): boolean {
  return versionControl.has(name)
}

/** Whether a path, which begins with `/`, lies in an installed package. */
export function isInstalled(path: string): boolean {
  return installed.test(path)
}

/** `below` is the end of `path`, from the name of the deployed directory on. */
export function defaultReason(
  file: string,
  below: string,
  isFile: boolean,
  platform = process.platform,
): LeftOutReason | undefined {
  const path = slashed(file, platform)
  const given = path.slice(path.lastIndexOf('/') + 1)
  if (isFileManagerData(given)) return 'file manager data'
  if (path.endsWith('/fnd/contexts.json')) return 'tokens of fnd login'
  const name = ignoresCase(platform) ? given.toLowerCase() : given
  if (isVersionControl(name)) return 'version control'
  const isCacheDir = !isFile && (nestedCaches.test(path) || path.endsWith(ownCache))
  if (caches.has(name) || isCacheDir) return 'build cache'
  if (isInstalled(slashed(below, platform))) return undefined
  if (name.startsWith('.env') && !existsSync(join(path, 'pyvenv.cfg'))) return 'environment file'
  if (keyStores.test(name)) return 'private key'
  if (isFile && isBackupOrItsKey(path)) return 'backup of fnd, or its key'
  const isKey = isFile && maybeKeys.test(name) && readFileSync(path).includes('PRIVATE KEY-----')
  return isKey ? 'private key' : undefined
}

/** The rules of a `.fndignore`. As in git, letter case counts only where file names have it. */
export function ignoreRules(text: string, platform = process.platform): Ignore {
  return ignore({ ignorecase: ignoresCase(platform) }).add(withLineFeeds(text))
}
