/** Reads a `.dockerignore`, whose patterns differ from git's: each begins at the top. */
import { readFileSync } from 'node:fs'
import { posix } from 'node:path'
import dockerignore from '@balena/dockerignore'
import { lenientTextOf } from '../base/text.ts'
import { statOf } from './trace/references.ts'

/** Paths are relative to the build's directory, with `/` as their separator. */
export interface DockerIgnore {
  ignores(path: string): boolean
  /** Whether a `!` line may bring back something in this directory. */
  hasExceptionIn(dir: string): boolean
}

/** Reads the first of the files that exists. Without one, nothing is ignored. */
export function readDockerIgnore(...files: string[]): DockerIgnore {
  const file = files.find(one => statOf(one)?.isFile())
  const text = file === undefined ? '' : lenientTextOf(readFileSync(file))
  const lines = text.split('\n').map(escapeOperators).filter(isValidPattern)
  const rules = dockerignore({ ignorecase: false }).add(lines)
  const exceptionPrefixes = lines
    .flatMap(line => /^\s*!\s*(.+)/.exec(line)?.[1] ?? [])
    .map(pattern => posix.join('/', pattern).replace(/[*?[\\].*/, ''))
  return {
    ignores: path => rules.ignores(path),
    hasExceptionIn: dir =>
      exceptionPrefixes.some(one => one.startsWith(`/${dir}/`) || `/${dir}/`.startsWith(one)),
  }
}

/** The library would read these as parts of a regular expression, as in `app/(admin)`. */
function escapeOperators(line: string): string {
  return line.replace(/\\.|\[[^\]]*\]|[+(){}|]/g, text => (text.length > 1 ? text : `[${text}]`))
}

/** A build reports an invalid pattern itself, and a deploy without a build must not fail for it. */
function isValidPattern(line: string): boolean {
  try {
    dockerignore().add(line).ignores('file')
    return true
  } catch (error) {
    if (error instanceof SyntaxError) return false
    throw error
  }
}
