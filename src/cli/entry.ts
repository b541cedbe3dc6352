/** Which file of a project begins: the one given, or what its package.json or habit names. */
import { existsSync, readFileSync, statSync } from 'node:fs'
import { resolve } from 'node:path'
import { CliError } from './failure.ts'
import { packageDirOf } from './packages.ts'
import { fileAt, startScriptOf } from './start-script.ts'
import { manifestOf } from './trace.ts'
import { wranglerOf } from './wrangler.ts'

const stems = ['index', 'main', 'func', 'mod', 'server', 'app', 'src/index', 'src/main']
const laterStems = ['src/server', 'src/app']
const endings = ['ts', 'tsx', 'mts', 'js', 'mjs', 'cjs', 'jsx']

export function entryOf(path: string): string {
  const stat = statSync(path, { throwIfNoEntry: false })
  if (stat === undefined) throw new CliError('usage', `there is no file or directory ${path}`)
  if (stat.isFile()) return resolve(path)
  const { module, main, exports } = manifestOf(path)
  const named = [module, main].find(one => typeof one === 'string' && one !== '')
  const entry = typeof named === 'string' ? fileAt(resolve(path, named)) : undefined
  const started = startScriptOf(path)?.file
  // An installed program, as in `nest start` or `vercel dev`, is mostly a tool for development.
  const own = started && packageDirOf(started) === undefined ? started : undefined
  if (own && entry && isServerOf(own, entry)) return own
  const worker = wranglerOf(path)
  const found =
    entry ??
    (worker && fileAt(worker.file)) ??
    own ??
    habitualEntry(path) ??
    started ??
    exportedEntry(path, exports)
  if (found !== undefined) return found
  throw new CliError('usage', `${path} has no index.ts, main.ts or func.js to begin with`, {
    hint: 'name the file itself, or set "main" in package.json; programs need --exec',
  })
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

function habitualEntry(dir: string): string | undefined {
  const names = [...stems, ...laterStems].flatMap(stem => endings.map(end => `${stem}.${end}`))
  return names.map(name => resolve(dir, name)).find(candidate => existsSync(candidate))
}
