/** Finds the schedules that a project declares for Cloudflare, Vercel, Netlify or Dokku. */

import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import { CliError } from '../base/cli-error.ts'
import type { ScheduleFields } from '../model/schedules/schedule.ts'
import { entryIn } from './entry.ts'
import { isBelow, relativePath } from './platform.ts'
import { procfileOf } from './procfile.ts'
import { nearestDirWith, statOf } from './trace/references.ts'
import { isCode } from './trace/source.ts'
import { parseConfig, wranglerOf } from './wrangler.ts'

export interface DeclaredSchedule {
  /** The same in each deploy, so that a pause stays with its schedule. */
  readonly name: string
  /** The name of the file that declares it. */
  readonly file: string
  readonly fields: ScheduleFields
  /** Why the deployed code cannot run it. */
  readonly obstacle?: string | undefined
}

export interface Deployment {
  /** The project's directory, absolute. */
  readonly dir: string
  /** The entry file, absolute, and its code without comments. A web service has none. */
  readonly entry?: { readonly file: string; readonly code: string }
}

export function declaredSchedules(deployment: Deployment): DeclaredSchedule[] {
  return [ofWrangler, ofVercel, ofNetlify, inCode, ofAppJson].flatMap(read => read(deployment))
}

function nameOf(prefix: string, identity: string): string {
  return `${prefix}-${Bun.CryptoHasher.hash('sha256', identity, 'hex').slice(0, 6)}`
}

function ofWrangler({ dir, entry }: Deployment): DeclaredSchedule[] {
  const worker = wranglerOf(dir)
  if (worker === undefined) return []
  const obstacle = worker.file === entry?.file ? undefined : "the Worker's main is not the entry"
  return worker.crons.map(cron => ({
    name: nameOf('cloudflare', cron),
    file: worker.configName,
    fields: { cron, platform: 'cloudflare' },
    obstacle,
  }))
}

/** A run that replaces another is not possible, but the next one can wait for it. */
const dokkuOverlaps: Readonly<Record<string, ScheduleFields['overlap']>> = {
  forbid: 'skip',
  replace: 'queue',
}

/** Dokku's `cron`. Its commands are for the whole directory, and not for a function in it. */
export function ofAppJson({ dir, entry }: Deployment): DeclaredSchedule[] {
  if (entry !== undefined || !statOf(join(dir, 'app.json'))?.isFile()) return []
  const { cron: jobs = [] } = readConfig(dir, 'app.json')?.config ?? {}
  const lines = new Map(Object.entries(procfileOf(dir)))
  return [jobs].flat().map(job => {
    const { command, schedule, concurrency_policy: policy, maintenance } = Object(job)
    const cron = String(schedule)
    const overlap = dokkuOverlaps[String(policy)]
    return {
      name: nameOf('dokku', `${cron} ${command}`),
      file: 'app.json',
      fields: {
        cron,
        command: lines.get(String(command).trim()) ?? String(command ?? ''),
        ...(overlap && { overlap }),
        platform: 'dokku',
      },
      obstacle: maintenance === true ? 'it is in maintenance' : undefined,
    }
  })
}

function findConfig(dir: string, name: string) {
  const root = nearestDirWith(dir, name)
  return root === undefined ? undefined : readConfig(root, name)
}

/** A damaged file fails the deploy only if it may hold a schedule, since fnd needs nothing else. */
function readConfig(root: string, name: string) {
  const path = join(root, name)
  try {
    return { root, config: parseConfig(path) }
  } catch (error) {
    const mayHaveSchedule = /\bschedule\b/.test(readFileSync(path, 'latin1'))
    if (mayHaveSchedule || !(error instanceof CliError)) throw error
    return undefined
  }
}

function ofVercel({ dir, entry }: Deployment): DeclaredSchedule[] {
  const found = findConfig(dir, 'vercel.json')
  if (found === undefined || !Array.isArray(found.config.crons)) return []
  const { root } = found
  const route = entry && routeOf(relativePath(root, entry.file))
  const isApp = entry === undefined ? root === dir : isMainEntry(root, entry.file)
  return found.config.crons.map(given => {
    const [cron, path] = [String(Object(given).schedule), String(Object(given).path)]
    const wanted = path.replace(/\/?(?:\?.*)?$/, '')
    const isServed = route === wanted || (isApp && !hasOwnFunction(root, wanted))
    return {
      name: nameOf('vercel', `${cron} ${path}`),
      file: 'vercel.json',
      fields: { cron, method: 'GET', path, platform: 'vercel' },
      obstacle: isServed ? undefined : 'other code serves that path; deploy its file',
    }
  })
}

/** The path that Vercel, Next.js, SvelteKit or Astro give a file. */
export function routeOf(file: string): string {
  return `/${file}`
    .replace(/\.\w+$/, '')
    .replace(/^(?:\/src)?\/(?:app|pages|routes)(?=\/)/, '')
    .replace(/\/\([^/]*\)/g, '')
    .replace(/\/(?:index|route|\+server)$/, '')
}

/** On Vercel, an app with its own routes is usually `api/index`, with a rewrite of all paths. */
function isMainEntry(root: string, file: string): boolean {
  return /^api\/index\.\w+$/.test(relativePath(root, file)) || entryIn(root) === file
}

/** Each file below `api` is a function of its own. */
function hasOwnFunction(root: string, path: string): boolean {
  const stems = path.startsWith('/api/') ? [path, `${path}/index`] : []
  return stems.some(stem =>
    ['ts', 'mts', 'js', 'mjs', 'cjs', 'py', 'go', 'rb'].some(ending =>
      existsSync(join(root, `${stem}.${ending}`)),
    ),
  )
}

function netlifySchedule(file: string, cron: string, obstacle?: string): DeclaredSchedule {
  return { name: 'netlify', file, fields: { cron, method: 'POST', platform: 'netlify' }, obstacle }
}

/** The schedules in netlify.toml, and in the code of a site's functions that are not deployed. */
function ofNetlify({ dir, entry }: Deployment): DeclaredSchedule[] {
  const { root = dir, config = {} } = findConfig(dir, 'netlify.toml') ?? {}
  const functions: Record<string, unknown> = Object(config.functions)
  const elsewhere = (name: string) => `it is for the function ${name}; deploy its file`
  const own = entry && netlifyNameOf(entry.file)
  const listed = Object.entries(functions).flatMap(([name, settings]) => {
    const { schedule } = Object(settings)
    if (typeof schedule !== 'string') return []
    return netlifySchedule('netlify.toml', schedule, name === own ? undefined : elsewhere(name))
  })
  const below = functions.directory ?? Object(config.build).functions ?? 'netlify/functions'
  const functionsDir = resolve(root, String(below))
  if (entry !== undefined && isBelow(entry.file, functionsDir)) return listed
  const others = netlifyFilesIn(functionsDir).flatMap(file => {
    const cron = cronInCode(readFileSync(file, 'utf8'))
    if (cron === undefined) return []
    return netlifySchedule(relativePath(root, file), cron.text, elsewhere(netlifyNameOf(file)))
  })
  return [...listed, ...others]
}

function netlifyNameOf(file: string): string {
  const stem = basename(file).replace(/\.\w+$/, '')
  return stem === 'index' ? basename(dirname(file)) : stem
}

function netlifyFilesIn(dir: string, depth = 0): string[] {
  if (depth > 1 || !statOf(dir)?.isDirectory()) return []
  return readdirSync(dir)
    .filter(name => name !== 'node_modules')
    .map(name => join(dir, name))
    .flatMap(path =>
      isCode(path) && statOf(path)?.isFile() ? path : netlifyFilesIn(path, depth + 1),
    )
}

/** Netlify's `export const config = { schedule }`, and its older `schedule(cron, handler)`. */
function cronInCode(code: string): { text: string; isLiteral: boolean } | undefined {
  const value = String.raw`\s*(?:(["'\`])([^"'\`$]*)\1\s*[,}]|([^,}\n]+))`
  const inConfig = String.raw`\bexport const config\b[^=;]*=\s*\{[^{}]*?\bschedule["']?:${value}`
  const wrapped = String.raw`(?<![\w.])schedule\(${value}`
  // A server may export a `config` for a scheduler of its own.
  const isHandler = /\b(?:export|as) default\b/.test(code) && !/\b(?:listen|serve)\(/.test(code)
  const found =
    (isHandler ? new RegExp(inConfig).exec(code) : null) ??
    (code.includes('@netlify/functions') ? new RegExp(wrapped).exec(code) : null)
  if (found === null) return undefined
  return { text: found[2] ?? found[3]?.trim() ?? '', isLiteral: found[2] !== undefined }
}

/** Comes after netlify.toml, whose schedule of the same name it replaces. */
function inCode({ entry }: Deployment): DeclaredSchedule[] {
  const cron = entry && cronInCode(entry.code)
  if (entry === undefined || cron === undefined) return []
  const obstacle = cron.isLiteral ? undefined : 'it is computed; write it as a string'
  return [netlifySchedule(basename(entry.file), cron.text, obstacle)]
}
