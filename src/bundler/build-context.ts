/** Hashes what a Docker build sees of a directory, so that a change is found without a build. */
import { createReadStream, type Dirent, readdirSync, readlinkSync, statSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { isBackupOrItsKey } from './backup-files.ts'
import { isInstalled, isVersionControl } from './directory/rules.ts'
import { type DockerIgnore, readDockerIgnore } from './dockerignore.ts'
import { isDataDir } from './files.ts'

/** `dockerfile` is relative to `dir`. Its own ignore file takes precedence, as in BuildKit. */
export function ignoreRulesOfBuild(dir: string, dockerfile: string): DockerIgnore {
  return readDockerIgnore(`${resolve(dir, dockerfile)}.dockerignore`, join(dir, '.dockerignore'))
}

export async function hashBuildContext(
  dir: string,
  dockerfile: string,
  isLeftOut: (path: string) => boolean,
): Promise<string> {
  const hasher = new Bun.CryptoHasher('sha256')
  for (const [path, entry] of entriesBelow(dir, '', ignoreRulesOfBuild(dir, dockerfile))) {
    if (!isLeftOut(path)) hasher.update(`${path}\0${await describeEntry(join(dir, path), entry)}\0`)
  }
  return hasher.digest('hex')
}

/** The backups of fnd and their keys that a build can copy, relative to `dir`. */
export function backupsInContext(dir: string, dockerfile: string): string[] {
  return [...entriesBelow(dir, '', ignoreRulesOfBuild(dir, dockerfile))]
    .filter(([path, entry]) => entry.isFile() && !isInstalled(`/${path}`))
    .map(([path]) => path)
    .filter(path => isBackupOrItsKey(join(dir, path)))
}

function* entriesBelow(
  top: string,
  prefix: string,
  rules: DockerIgnore,
): Generator<[string, Dirent]> {
  const dir = join(top, prefix)
  for (const entry of readableEntriesOf(dir).sort((a, b) => (a.name < b.name ? -1 : 1))) {
    // These change without any edit, and differ between two clones of one commit.
    if (isVersionControl(entry.name) || isDataDir(join(dir, entry.name))) continue
    const path = prefix + entry.name
    const isIgnored = rules.ignores(path)
    if (!isIgnored) yield [path, entry]
    if (entry.isDirectory() && (!isIgnored || rules.hasExceptionIn(path))) {
      yield* entriesBelow(top, `${path}/`, rules)
    }
  }
}

/** A build copies a link as it is, and keeps a file's execute bit. */
async function describeEntry(file: string, entry: Dirent): Promise<string> {
  try {
    if (entry.isSymbolicLink()) return `link ${readlinkSync(file)}`
    if (!entry.isFile()) return 'no content'
    const hasher = new Bun.CryptoHasher('sha256')
    for await (const chunk of createReadStream(file)) hasher.update(chunk)
    return `file ${statSync(file).mode & 0o100} ${hasher.digest('hex')}`
  } catch (error) {
    if (isUnreadable(error)) return 'unreadable'
    throw error
  }
}

function readableEntriesOf(dir: string): Dirent[] {
  try {
    return readdirSync(dir, { withFileTypes: true })
  } catch (error) {
    if (isUnreadable(error)) return []
    throw error
  }
}

/** BuildKit reads only what the Dockerfile copies, and reports itself if it cannot. */
function isUnreadable(error: unknown): boolean {
  return ['EACCES', 'EPERM', 'ENOENT'].includes((error as NodeJS.ErrnoException).code ?? '')
}
