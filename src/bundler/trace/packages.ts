/** Installed packages, and which of them need more than the code that is imported. */
import { existsSync, readdirSync, statSync } from 'node:fs'
import { dirname, join, sep } from 'node:path'
import { packageName } from '../../runtime/packages/resolver.ts'
import { slashed } from '../platform.ts'

/** The directory of the package that a file belongs to; undefined for code of the project. */
export function packageDirOf(path: string): string | undefined {
  const start = path.lastIndexOf(`${sep}node_modules${sep}`)
  if (start < 0) return undefined
  const parts = path.slice(start + 14).split(sep)
  const depth = parts[0]?.startsWith('@') ? 2 : 1
  return path.slice(0, start + 14) + parts.slice(0, depth).join(sep)
}

/** The name of that package. The path may also be one in a bundle. */
export function packageNameOf(path: string): string | undefined {
  return /^(?:.*\/)?node_modules\/((?:@[^/]+\/)?[^/]+)\//.exec(slashed(path))?.[1]
}

/** The directory of a package as the runtime resolves it from `dir`. */
export function installedAt(specifier: string, dir: string): string | undefined {
  const [name] = packageName.exec(specifier) ?? []
  if (name === undefined) return undefined
  for (let at = dir; ; at = dirname(at)) {
    const installPath = join(at, 'node_modules', name)
    if (existsSync(installPath)) return installPath
    if (at === dirname(at)) return undefined
  }
}

/** Code that uses its own location reads files, starts programs, or loads modules dynamically. */
const locationDependent = new RegExp(
  [
    String.raw`\b(?:__dirname|__filename|createRequire)\b`,
    String.raw`\bimport\.meta\.(?:url|dir|dirname|path|filename|file|resolve)\b`,
    String.raw`\brequire\.resolve\b`,
    // A computed path, of one of its own files or of a platform-specific package.
    String.raw`\b(?:require|import)\(\s*(?:\`|['"]\.[^'"\n]*['"]\s*\+)`,
    String.raw`['"](?:bindings|node-gyp-build|@mapbox\/node-pre-gyp|[^'"\n]*\.(?:node|wasm))['"]`,
  ].join('|'),
)

/** Whether the code loads a package by a computed name, such as a driver or a view engine. */
export function loadsByName(code: string): boolean {
  return /\b(?:require|import)\(\s*(?!['"\s)])/.test(code)
}

export function isLocationDependent(code: string): boolean {
  return locationDependent.test(code)
}

/** Files that only people and compilers read. */
const nonRuntimeFiles =
  /\.(?:d\.[cm]?ts|map|md|markdown|flow|tsbuildinfo|c|cc|cpp|h|hpp|o|a|gypi?)$/i
const nonRuntimeDirs =
  /^(?:node_modules|tests?|__tests__|docs?|examples?|benchmarks?|obj\.target|\..*)$/i

/** Lists the files that a package may read at run time, absolute and sorted. */
export function packageFiles(dir: string): readonly string[] {
  const files: string[] = []
  for (const name of readdirSync(dir).sort()) {
    const path = join(dir, name)
    const stat = statSync(path, { throwIfNoEntry: false })
    if (stat?.isDirectory() && !nonRuntimeDirs.test(name)) files.push(...packageFiles(path))
    else if (stat?.isFile() && !nonRuntimeFiles.test(name)) files.push(path)
  }
  return files
}
