/**
 * How the files of a developer's machine differ from those of a bundle, which is always for Linux.
 * Pure: each function takes the platform, so that tests on Linux cover macOS and Windows.
 */
import { posix, win32 } from 'node:path'
import { CliError } from '../base/cli-error.ts'

function pathsOn(platform: NodeJS.Platform) {
  return platform === 'win32' ? win32 : posix
}

/** The path with `/` as its separator. Elsewhere than on Windows, a name may contain `\`. */
export function slashed(path: string, platform = process.platform): string {
  return platform === 'win32' ? path.replaceAll('\\', '/') : path
}

/** The way from one absolute path to another, as bundles, manifests and ignore rules write it. */
export function relativePath(from: string, to: string, platform = process.platform): string {
  return slashed(pathsOn(platform).relative(from, to), platform)
}

/** Both paths are absolute and normalised. Windows spells a drive letter in either case. */
export function isWithin(path: string, dir: string, platform = process.platform): boolean {
  const { sep } = pathsOn(platform)
  const hasPrefix =
    platform === 'win32' ? path.toLowerCase().startsWith(dir.toLowerCase()) : path.startsWith(dir)
  return hasPrefix && (path.length === dir.length || dir.endsWith(sep) || path[dir.length] === sep)
}

export function isBelow(path: string, dir: string, platform = process.platform): boolean {
  return path.length > dir.length && isWithin(path, dir, platform)
}

/** The nearest directory that holds all of the paths and `dir`. Throws `CliError`. */
export function commonRoot(
  paths: Iterable<string>,
  dir: string,
  platform = process.platform,
): string {
  const { dirname } = pathsOn(platform)
  let root = dir
  for (const path of paths) {
    for (; !isWithin(path, root, platform); root = dirname(root)) {
      if (root !== dirname(root)) continue
      throw new CliError('usage', `${path} is on another drive than ${dir}`, {
        hint: "copy it to the project's drive",
      })
    }
  }
  return root
}

/** Whether the usual file system treats `A` and `a` as one name. */
export function ignoresCase(platform = process.platform): boolean {
  return platform === 'win32' || platform === 'darwin'
}

/** Whether an import of `wanted` finds the file `actual` here, but would not on the server. */
export function isMiscased(wanted: string, actual: string, platform = process.platform): boolean {
  if (!ignoresCase(platform)) return false
  const { parse, sep } = pathsOn(platform)
  const [typed = [], stored = []] = [wanted, actual].map(path =>
    path.slice(parse(path).root.length).split(sep),
  )
  // An import may leave out the extension, or write .js for .ts.
  const stem = (name = '') => name.replace(/\.(?:[cm]?[jt]sx?|json)$/i, '')
  const pairs = typed.map((name, at) => [stem(name), stem(stored[at])] as const)
  return (
    pairs.every(([a, b]) => a.toLowerCase() === b.toLowerCase()) && pairs.some(([a, b]) => a !== b)
  )
}

export interface FileFacts {
  readonly path: string
  /** The execute bits that count. */
  readonly bits: number
  /** The first bytes, as Latin-1. */
  readonly start: () => string
}

/** Windows has no execute bit, so the content decides. Only likely programs are opened. */
export function isExecutableFile(file: FileFacts, platform = process.platform): boolean {
  if (platform !== 'win32') return file.bits !== 0
  const path = slashed(file.path, platform)
  const isLikely = /\/[^/.]+$|\.(?:sh|bash|py|rb|pl|php|cgi|bin|run)$|\/\.?bin\/[^/]+$/i.test(path)
  return isLikely && ['#!', '\x7fELF'].some(mark => file.start().startsWith(mark))
}

/**
 * The mode that a local file or directory gets on the server. Windows reports each as writable by
 * all and executable by none, so that other users could not enter a directory.
 */
export function modeOnServer(
  mode: number,
  isExecutable: () => boolean,
  platform = process.platform,
): number {
  if (platform !== 'win32') return mode
  return isExecutable() ? 0o755 : 0o644
}

/** Throws `CliError` for a name that Windows would take for a hidden stream of another file. */
export function checkLocalName(path: string, platform = process.platform): void {
  if (platform !== 'win32' || !path.includes(':')) return
  throw new CliError('failed', `Windows cannot store ${path}, because its name has a colon`, {
    hint: 'run this command on Linux or in WSL 2',
  })
}

/** On Windows, `node_modules/.bin` holds scripts instead of links. Returns what one starts. */
export function shimTarget(script: string): string | undefined {
  return /"\$basedir(?:_win)?\/(\.\.\/[^"\r\n]+)" +"\$@"/.exec(script)?.[1]
}

/** What Finder and Explorer leave in directories. */
export function isFileManagerData(name: string): boolean {
  return /^(?:\.DS_Store|\._.+|Thumbs\.db|[dD]esktop\.ini)$/.test(name)
}

export interface Launch {
  readonly command: readonly string[]
  /** cmd.exe has its own rules for quotes, so its arguments must not be quoted again. */
  readonly isVerbatim: boolean
}

function inCmd(line: string): Launch {
  return { command: ['cmd.exe', '/d', '/s', '/c', `"${line}"`], isVerbatim: true }
}

/** Project files are written for `sh`, which Windows has only with Git Bash or the like. */
export function shellLaunch(line: string, hasSh: boolean, platform = process.platform): Launch {
  if (platform === 'win32' && !hasSh) return inCmd(line)
  return { command: ['sh', '-c', line], isVerbatim: false }
}

/** On Windows, npm and its kin are batch files, which only cmd.exe runs. */
export function programLaunch(
  file: string,
  args: readonly string[],
  platform = process.platform,
): Launch {
  const command = [file, ...args]
  if (platform !== 'win32' || !/\.(?:cmd|bat)$/i.test(file)) return { command, isVerbatim: false }
  return inCmd(command.map(word => (/^[\w=.:/\\-]+$/.test(word) ? word : `"${word}"`)).join(' '))
}
