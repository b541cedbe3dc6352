/** Hashes what a Docker build sees of a directory, so that a change is found without a build. */
import {
  createReadStream,
  type Dirent,
  readdirSync,
  readlinkSync,
  realpathSync,
  statSync,
} from 'node:fs'
import { join, resolve } from 'node:path'
import { isBackupOrItsKey } from './backup-files.ts'
import { isDockerfile } from './deployment-files.ts'
import { isInstalled, isVersionControl } from './directory/rules.ts'
import { type DockerIgnore, readDockerIgnore } from './dockerignore.ts'
import { isDataDir } from './files.ts'
import { type IgnoreOptions, readIgnoreRules } from './ignore-rules.ts'

/** `dockerfile` is relative to `dir`. Its own ignore file takes precedence, as in BuildKit. */
export function ignoreRulesOfBuild(dir: string, dockerfile: string): DockerIgnore {
  return readDockerIgnore(`${resolve(dir, dockerfile)}.dockerignore`, join(dir, '.dockerignore'))
}

/** `sources` limits the hash to these paths, which may contain `*` and `?`. */
export async function hashBuildContext(
  dir: string,
  dockerfile: string,
  isLeftOut: (path: string) => boolean,
  sources?: readonly string[],
): Promise<string> {
  const all = [...entriesBelow(dir, '', ignoreRulesOfBuild(dir, dockerfile))]
  const hasher = new Bun.CryptoHasher('sha256')
  for (const [path, entry] of sources ? selectSources(all, sources) : all) {
    if (!isLeftOut(path)) hasher.update(`${path}\0${await describeEntry(join(dir, path), entry)}\0`)
  }
  return hasher.digest('hex')
}

/** Case is ignored, as some file systems do. */
function selectSources(all: [string, Dirent][], sources: readonly string[]): [string, Dirent][] {
  const partsOf = (path: string): string[] => path.toLowerCase().split('/')
  const patterns = sources.map(source => partsOf(source).map(part => new Bun.Glob(part)))
  const selected: [string, Dirent][] = []
  for (const [path, entry] of all) {
    const parts = partsOf(path)
    const matches = patterns.filter(globs =>
      parts.every((part, at) => globs[at]?.match(part) ?? true),
    )
    // A build follows a link in the path of a source, which may lead anywhere in the context.
    if (entry.isSymbolicLink() && matches.some(globs => globs.length >= parts.length)) return all
    if (matches.length > 0) selected.push([path, entry])
  }
  return selected
}

/** The files that a build can copy although `.fndignore` names them, relative to `dir`. */
export function ignoredInContext(
  dir: string,
  dockerfile: string,
  { sources, projectDir }: IgnoreOptions & { readonly sources: readonly string[] | undefined },
): string[] {
  const root = realpathSync(dir)
  const rules = readIgnoreRules(root, projectDir)
  if (rules.isEmpty) return []
  const all = [...entriesBelow(dir, '', ignoreRulesOfBuild(dir, dockerfile))]
  // These describe the build, and a service that is deployed without one has no use for them.
  const isRecipe = (path: string) =>
    /(?:^|\/|\.)(?:docker|fnd)ignore$/.test(path) || isDockerfile(path)
  return (sources ? selectSources(all, sources) : all)
    .filter(([path, entry]) => !entry.isDirectory() && rules.ignores(join(root, path)))
    .map(([path]) => path)
    .filter(path => !isRecipe(path))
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
    // These directories change without any edit, and differ between two clones of one commit.
    if (isVersionControl(entry.name) || isDataDir(join(dir, entry.name))) continue
    const path = prefix + entry.name
    const isIgnored = rules.ignores(path)
    if (!isIgnored) yield [path, entry]
    if (entry.isDirectory() && (!isIgnored || rules.hasExceptionIn(path))) {
      yield* entriesBelow(top, `${path}/`, rules)
    }
  }
}

/** A build copies a link as it is, and keeps permissions. */
async function describeEntry(file: string, entry: Dirent): Promise<string> {
  try {
    if (entry.isSymbolicLink()) return `link ${readlinkSync(file)}`
    // The group's write bit depends on the umask of the checkout.
    const mode = statSync(file).mode & 0o757
    // The usual modes add nothing, so that the hashes of earlier releases stay valid.
    const unusual = mode === 0o644 || mode === 0o755 ? '' : ` ${mode}`
    if (!entry.isFile()) return `no content${unusual}`
    const hasher = new Bun.CryptoHasher('sha256')
    for await (const chunk of createReadStream(file)) hasher.update(chunk)
    return `file ${mode & 0o100}${unusual} ${hasher.digest('hex')}`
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
