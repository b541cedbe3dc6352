/** Reads the `.fndignore` files that apply to a directory, as git reads its own. */
import { existsSync, readFileSync, realpathSync } from 'node:fs'
import { join } from 'node:path'
import type { Ignore } from 'ignore'
import { withLineFeeds } from '../base/text.ts'
import { ignoreRules } from './directory/rules.ts'
import { isBelow, isWithin, relativePath, slashed } from './platform.ts'
import { decodeText } from './trace/source.ts'

export interface IgnoreOptions {
  /** The directory of the project file, whose `.fndignore` applies to all code below it. */
  readonly projectDir?: string | undefined
}

/** All paths are absolute. */
export class IgnoreRules {
  readonly #top: string
  readonly #rules: Ignore | undefined

  /**
   * Combines the files from `projectDir` down to `dir`, where the deeper one wins. `dir` itself is
   * never ignored, because it was asked for by name.
   */
  constructor(dir: string, projectDir: string, read: (path: string) => string | undefined) {
    this.#top = isWithin(dir, projectDir) ? projectDir : dir
    const names = relativePath(this.#top, dir).split('/').filter(Boolean)
    const levels = [[], ...names.map((_, at) => names.slice(0, at + 1))]
    const lines = levels.flatMap(level => {
      const text = withLineFeeds(read(join(this.#top, ...level, '.fndignore')) ?? '')
      return text === '' ? [] : text.split('\n').map(line => patternBelow(level, line))
    })
    const named = levels.slice(1).map(level => `!${prefixOf(level)}/`)
    this.#rules = lines.length === 0 ? undefined : ignoreRules([...lines, ...named].join('\n'))
  }

  get isEmpty(): boolean {
    return this.#rules === undefined
  }

  /** `included` means that a `!` line names the path. Undefined if no line does. */
  verdictOn(path: string, isDirectory: boolean): 'ignored' | 'included' | undefined {
    if (this.#rules === undefined || !isBelow(path, this.#top)) return undefined
    // `relativePath` is too slow for the files of a large service.
    const name = slashed(path.slice(this.#top.length)).replace(/^\//, '') + (isDirectory ? '/' : '')
    const { ignored, unignored } = this.#rules.test(name)
    if (ignored) return 'ignored'
    return unignored ? 'included' : undefined
  }

  ignores(path: string, isDirectory = false): boolean {
    return this.verdictOn(path, isDirectory) === 'ignored'
  }
}

/** `dir` has no link in its path. Throws `CliError`, or an error of the file system. */
export function readIgnoreRules(dir: string, projectDir = dir): IgnoreRules {
  return new IgnoreRules(dir, realpathSync(projectDir), path =>
    existsSync(path) ? decodeText(path, readFileSync(path)) : undefined,
  )
}

function prefixOf(level: readonly string[]): string {
  return level.map(name => `/${name.replace(/[\\*?[\]]/g, '\\$&')}`).join('')
}

/** Rewrites a line of a subdirectory's file so that it means the same at the top. */
function patternBelow(level: readonly string[], line: string): string {
  if (level.length === 0 || /^(?:#|\s*$)/.test(line)) return line
  const [, negation = '', pattern = ''] = /^(!?)(.*)/.exec(line) ?? []
  const isAnchored = /\/(?! *$)/.test(pattern)
  return `${negation}${prefixOf(level)}/${isAnchored ? '' : '**/'}${pattern.replace(/^\//, '')}`
}
