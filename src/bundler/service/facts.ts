/** Reads from a directory what the choice of its mode depends on. */

import { existsSync, readFileSync, realpathSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import { entryIn } from '../entry.ts'
import { relativePath } from '../platform.ts'
import { procfileErrorOf, procfileOf } from '../procfile.ts'
import { fileAt, installedProgram, runners, startScriptOf, startWordsOf } from '../start-script.ts'
import { hasPage, isLoadedByPage, isPlainSite } from '../static/facts.ts'
import { manifestOf } from '../trace/package-json.ts'
import { decodeText } from '../trace/source.ts'
import { trace } from '../trace/trace.ts'
import { wranglerOf } from '../wrangler.ts'
import { asksForFunction, type ModeOptions, type ProjectFacts } from './mode.ts'
import { nextStandalone, presets, vite } from './presets.ts'

export function factsOf(dir: string, options: ModeOptions): ProjectFacts {
  if (asksForFunction(options)) return { processes: {} }
  const { scripts, dependencies, devDependencies } = manifestOf(dir)
  const { prestart, start }: Record<string, unknown> = Object(scripts)
  const script = isCommand(start) ? [prestart, start].filter(isCommand).join(' && ') : undefined
  const packages = { ...Object(dependencies), ...Object(devDependencies) }
  const found = options.start === undefined ? entryIn(dir) : undefined
  const entry = found && runsInBrowser(dir, found, 'vite' in packages) ? undefined : found
  const processes = procfileOf(dir)
  const hasCode = entry !== undefined || Object.keys(processes).length > 0
  const isPage = hasPage(dir) && (!hasCode || options.mode === 'static')
  const rows = [...presets, ...(isPage ? [vite] : [])]
    .filter(row => row.package in packages)
    .map(row => ({ ...row, isBuilt: existsSync(join(dir, row.output)) }))
  // The package.json of a standalone build is a copy of the project's, whose start script does not
  // work there.
  const standalone = nextStandalone(dir)
  if (standalone !== undefined) rows.unshift({ ...standalone, isBuilt: true })
  return {
    processes,
    procfileError: procfileErrorOf(dir),
    isPlainSite: isPage && isPlainSite(dir),
    script: standalone === undefined ? script : undefined,
    preset: rows.find(row => row.isBuilt) ?? rows[0],
    entry: entry && relativePath(dir, entry),
    unserved: standalone === undefined ? entry && whyUnserved(dir, entry) : undefined,
  }
}

/** Whether the directory is code to deploy, and not only a parent of projects. */
export function holdsCode(dir: string): boolean {
  const isFramework = presets.some(({ output }) => existsSync(join(dir, output)))
  const isStarted = procfileOf(dir).web ?? startScriptOf(dir) ?? entryIn(dir)
  return isFramework || isStarted !== undefined
}

function isCommand(value: unknown): value is string {
  return typeof value === 'string' && value.trim() !== ''
}

/** Programs that emulate a functions platform, or that only compile. */
const tools = new Set([
  ...['wrangler', 'miniflare', 'vercel', 'vc', 'netlify', 'ntl', 'netlify-lambda', 'serverless'],
  ...['sls', 'sam', 'sst', 'firebase', 'func', 'fn', 'functions-framework', 'tsc', 'deno'],
  ...['esbuild', 'tsup', 'rollup', 'babel', 'echo'],
])

function whyUnserved(dir: string, entry: string): string | undefined {
  const { program, file } = startWordsOf(dir)
  if (program === '') return undefined
  const name = relativePath(dir, entry)
  const worker = wranglerOf(dir)
  if (worker !== undefined && fileAt(worker.file) === entry) return `${name} is a Worker`
  if (tools.has(program)) return `the start command runs the tool ${program}`
  if (!runners.includes(program)) return undefined
  if (!/^(?:node|bun)$/.test(program) && installedProgram(dir, program) === undefined) {
    return `the start command needs ${program}, which the project has not installed`
  }
  const started = file === undefined ? entry : fileAt(resolve(dir, file))
  if (started !== undefined) {
    return isHandler(dir, entry, started === entry) ? `${name} is a handler` : undefined
  }
  // An earlier command of the script may write the file.
  const { prestart, start } = Object(manifestOf(dir).scripts)
  const isBuiltFirst = prestart !== undefined || /&&|;/.test(procfileOf(dir).web ?? start)
  if (!isBuiltFirst) return `the start command needs ${file}, which does not exist`
  return isHandler(dir, entry, true) ? `${name} is a handler` : undefined
}

const platformHandler = new RegExp(
  String.raw`\bexports?\b[^;\n]*\b(?:(?:lambdaH|h)andler|GET|POST|onRequest\w*)\b|` +
    String.raw`@fnproject/fdk|\bFN_LISTENER\b|\baddEventListener\(['"](?:fetch|scheduled)|\bDeno\.serve\(`,
)
const defaultExport = /\bexport default\b|\bas default\b|\bmodule\.exports\s*=\s*[^\s{]/
const anyExport = /^\s*export\s|\bexports(?:\.\w+)?\s*=/m
const listens = /\b(?:listen|serve)\)?\(|\b(?:server|app)\.start\(/
/** An app that listens on its author's machine, and is exported for a platform. */
const listensLocally = /\bif \((?![^\n]*['"]test['"])[^\n]*process\.env[^\n]*\n?[^\n]*\blisten\(/

/** A page's `main.js` has the name of an entry file. Svelte's template even exports its app. */
function runsInBrowser(dir: string, entry: string, usesVite: boolean): boolean {
  if (!isLoadedByPage(dir, entry)) return false
  const text = decodeText(entry, readFileSync(entry))
  return usesVite || ![platformHandler, defaultExport, listens].some(sign => sign.test(text))
}

/** Whether the entry waits to be called. `isStarted` if the start command runs this very file. */
function isHandler(dir: string, entry: string, isStarted: boolean): boolean {
  const text = decodeText(entry, readFileSync(entry))
  const exported = isStarted ? anyExport : defaultExport
  if (!platformHandler.test(text) && !exported.test(text)) return false
  if (listensLocally.test(text) || /\bDeno\.serve\(|\bFN_LISTENER\b/.test(text)) return true
  try {
    const { own } = trace(realpathSync(entry), { project: realpathSync(dir), included: [] })
    return !own.values().some(code => listens.test(code))
  } catch (error) {
    // Code that cannot be traced is no function; its start reports what is missing.
    if (error instanceof CliError) return false
    throw error
  }
}
