/** Finds a project's entry file: the given one, or by package.json or naming convention. */
import { existsSync, readFileSync, statSync } from 'node:fs'
import { resolve } from 'node:path'
import { CliError } from '../base/cli-error.ts'
import { fileAt, startWordsOf } from './start-script.ts'
import { manifestOf } from './trace/package-json.ts'
import { packageDirOf } from './trace/packages.ts'
import { wranglerOf } from './wrangler.ts'

const stems = ['index', 'main', 'func', 'mod', 'server', 'app', 'src/index', 'src/main']
const laterStems = ['src/server', 'src/app']
const extensions = ['ts', 'tsx', 'mts', 'js', 'mjs', 'cjs', 'jsx']

export function findEntryFile(path: string): string {
  const stat = statSync(path, { throwIfNoEntry: false })
  if (stat === undefined) {
    throw new CliError('usage', `cannot deploy ${path}: no such file or directory`)
  }
  if (stat.isFile()) return resolve(path)
  const found = entryIn(path)
  if (found !== undefined) return found
  throw new CliError('usage', `${path} has no index.ts, main.ts, func.js or other entry file`, {
    hint: existsSync(resolve(path, 'index.html'))
      ? "for a static site, deploy the directory that its build writes, or publish all of this one with --mode static; for a server, pass --start '<command>'"
      : "select the file with --entry; for a server, pass --start '<command>'; for an executable, --exec; for a static site, deploy the directory that its build writes",
  })
}

export function entryIn(dir: string): string | undefined {
  const { module, main, exports } = manifestOf(dir)
  const named = [module, main].find(one => typeof one === 'string' && one !== '')
  const entry = typeof named === 'string' ? fileAt(resolve(dir, named)) : undefined
  const { file } = startWordsOf(dir)
  const started = file && fileAt(resolve(dir, file))
  const own = started && packageDirOf(started) === undefined ? started : undefined
  if (own && entry && isServerOf(own, entry)) return own
  const worker = wranglerOf(dir)
  return (
    entry ??
    (worker && fileAt(worker.file)) ??
    own ??
    conventionalEntry(dir) ??
    exportedEntry(dir, exports)
  )
}

/** `main` often only builds an app, which the started file connects to its database and serves. */
function isServerOf(started: string, main: string): boolean {
  const exportsApp = /\bexport.*\b\w*(?:app|server)\b/i
  return (
    readFileSync(started, 'utf8').includes('.listen(') &&
    exportsApp.test(readFileSync(main, 'utf8'))
  )
}

function exportedEntry(dir: string, exports: unknown): string | undefined {
  if (typeof exports === 'string') return fileAt(resolve(dir, exports))
  const choices = { ...(exports as Record<string, unknown> | undefined) }
  const chosen = choices['.'] ?? choices.import ?? choices.require ?? choices.default
  return chosen === undefined ? undefined : exportedEntry(dir, chosen)
}

function conventionalEntry(dir: string): string | undefined {
  const names = [...stems, ...laterStems].flatMap(stem =>
    extensions.map(extension => `${stem}.${extension}`),
  )
  return names.map(name => resolve(dir, name)).find(candidate => existsSync(candidate))
}
