/**
 * Finds a module whose name the code has computed, as TypeScript would. A caller may choose that
 * name, so this starts no process and remembers no names.
 */
import { realpathSync, statSync } from 'node:fs'
import { dirname, extname, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { createPathsMatcher, getTsconfig } from 'get-tsconfig'

const extensions = ['.tsx', '.jsx', '.mts', '.ts', '.mjs', '.js', '.cts', '.cjs', '.json']

/** An import may name the JavaScript that `tsc` would make of a file. */
const sourceExtensions: Readonly<Record<string, readonly string[]>> = {
  '.js': ['.ts', '.tsx'],
  '.jsx': ['.tsx', '.ts'],
  '.mjs': ['.mts'],
  '.cjs': ['.cts'],
}

/** `error` is what Node has thrown for this import. */
export function findComputed(specifier: string, from: string, error: unknown): string | undefined {
  const dir = dirname(from)
  const paths = /^(?:\.\.?(?:\/|$)|\/)/.test(specifier)
    ? [resolve(dir, specifier)]
    : [...aliasesOf(specifier, dir), ...pathsTriedByNode(error)]
  const file = paths.flatMap(candidatesFor).find(isFile)
  return file === undefined ? undefined : realpathSync(file)
}

function candidatesFor(path: string): string[] {
  const extension = extname(path)
  const stem = path.slice(0, path.length - extension.length)
  return [
    path,
    ...extensions.map(one => path + one),
    ...(sourceExtensions[extension] ?? []).map(one => stem + one),
    ...extensions.map(one => `${path}/index${one}`),
  ]
}

function isFile(path: string): boolean {
  try {
    return statSync(path, { throwIfNoEntry: false })?.isFile() === true
  } catch {
    // The name is too long, has a NUL character, or leads through a file.
    return false
  }
}

/** Node has followed packages and their `imports` and `exports`, and has missed only the file. */
function pathsTriedByNode(error: unknown): string[] {
  const { url, message } = Object(error)
  if (String(url).startsWith('file:')) return [fileURLToPath(url)]
  return /^Cannot find module '(\/.*?)'/.exec(message)?.slice(1) ?? []
}

/** By the directory of an importing file. */
const matchers = new Map<string, ReturnType<typeof createPathsMatcher>>()

/** Where `paths` and `baseUrl` lead. */
function aliasesOf(specifier: string, dir: string): string[] {
  if (!matchers.has(dir)) {
    const config = getTsconfig(dir) ?? getTsconfig(dir, 'jsconfig.json')
    matchers.set(dir, config && createPathsMatcher(config))
  }
  return matchers.get(dir)?.(specifier) ?? []
}
