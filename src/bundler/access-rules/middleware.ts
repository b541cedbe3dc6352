/** Finds code that a platform would run in front of a site or a function, and that fnd does not. */

import { basename, dirname, join, resolve } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import type { DroppedRule } from '../../model/manifests/dropped-rule.ts'
import { textAt } from '../files.ts'
import { relativePath } from '../platform.ts'
import { routeOf } from '../schedules.ts'
import { isCode, readSource } from '../trace/source.ts'
import { parseConfig } from '../wrangler.ts'
import { codeFilesAt, dirsAbove, isFile, namesIn, ruleFor, type Served } from './rule.ts'
import { itemsOf } from './site-config.ts'

/** A browser's preflight request gets no content, so the branch for it decides nothing. */
const preflightBranch = /\bif \([\w.]*method ===? "OPTIONS"\)/g

/**
 * What code does cannot be read from it. So it counts as harmless only if it has no branch, loads
 * nothing of its own that might have one, and passes the request on.
 */
export function mayRestrict(file: string): boolean {
  try {
    const { code, imports } = readSource(file, textAt(file))
    const bare = code
      .replace(preflightBranch, '')
      .replace(/"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'/g, '""')
    const isOfPlatform = (name: string) =>
      /^(?:next\/server|@vercel\/(?:edge|functions))$/.test(name)
    return (
      /\b(?:if|switch|throw)\b|&&|\|\||\s\?\??\s/.test(bare) ||
      !imports.every(({ specifier }) => isOfPlatform(specifier)) ||
      !/\b(?:next|resolve|ASSETS\.fetch)\(/.test(bare)
    )
  } catch {
    // The code cannot be compiled, so nothing is known about it.
    return true
  }
}

/** The routes in `export const config`. Undefined if the code names none. */
export function declaredRoutesOf(file: string): string[] | undefined {
  const declaration =
    /\bconfig\b[^=\n]*=\s*\{.*?\b(?:matcher|path|pattern)["']?\s*:\s*(\[.*?["'}],?\s*\]|[^\n]*)/s
  const [, value] = declaration.exec(textAt(file)) ?? []
  if (value === undefined) return undefined
  const routes = Array.from(value.matchAll(/["'`](\^?\/[^"'`]*)/g), ([, route = '']) => route)
  return routes.length > 0 ? routes : ['/*']
}

/** The middleware of Vercel, Next.js, Astro and SvelteKit, and Netlify's edge functions. */
export function edgeRules(served: Served): DroppedRule[] {
  return dirsAbove(served.dir)
    .flatMap(root => [...projectMiddleware(root), ...netlifyEdgeFunctions(root)])
    .flatMap(({ file, routes }) => ruleFor(file, routes, served))
    .filter(({ file }) => mayRestrict(file))
}

interface Handler {
  readonly file: string
  readonly routes: readonly string[]
}

/** A page's own script may have one of these names too, but it makes no response. */
function projectMiddleware(root: string): Handler[] {
  const isForServer = (code: string) =>
    /\bexport\b[^\n]*\b(?:default|middleware|proxy|onRequest|handle)\b/.test(code) &&
    (/\b(?:(?:Next)?Response|matcher|onRequest|event\.locals)\b/.test(code) ||
      /@vercel\/|\bnext[-/]|nextjs|@sveltejs/.test(code))
  return ['middleware', 'proxy', 'src/middleware', 'src/proxy', 'src/hooks.server']
    .flatMap(stem => codeFilesAt(join(root, stem)))
    .filter(file => isForServer(textAt(file)))
    .map(file => ({ file, routes: declaredRoutesOf(file) ?? ['/*'] }))
}

function netlifyEdgeFunctions(root: string): Handler[] {
  const config = configAt(join(root, 'netlify.toml'))
  const dir = resolve(root, String(Object(config.build).edge_functions ?? 'netlify/edge-functions'))
  return namesIn(dir).flatMap(entry => {
    const name = entry.replace(/\.\w+$/, '')
    const files = [name, `${name}/index`, `${name}/${name}`].flatMap(one =>
      codeFilesAt(join(dir, one)),
    )
    const declared = itemsOf(config.edge_functions)
      .filter(one => one.function === name)
      .map(one => String(one.path ?? one.pattern))
    return files.map(file => ({ file, routes: [...declared, ...(declaredRoutesOf(file) ?? [])] }))
  })
}

/** What Cloudflare runs before it serves a file: `_worker.js`, a Worker, and Pages functions. */
export function cloudflareRules(served: Served): DroppedRule[] {
  const workers = [
    ...codeFilesAt(join(served.dir, '_worker')),
    ...codeFilesAt(join(served.dir, '_worker.js/index')),
  ]
  const handlers = [
    ...workers.map(file => ({ file, routes: ['/*'] })),
    ...dirsAbove(served.dir).flatMap(root => [
      ...pagesFunctions(join(root, 'functions'), '/'),
      ...firstWorkers(root, served.dir),
    ]),
  ]
  return handlers
    .flatMap(({ file, routes }) => ruleFor(file, routes, served))
    .filter(({ file }) => mayRestrict(file))
}

function pagesFunctions(dir: string, route: string): Handler[] {
  return namesIn(dir).flatMap(name => {
    const file = join(dir, name)
    if (name === 'node_modules' || name.startsWith('.')) return []
    if (!isFile(file)) return pagesFunctions(file, `${route}${name}/`)
    if (!isCode(name) || !/\bonRequest(?:Get)?\b/.test(textAt(file))) return []
    const stem = name.replace(/\.\w+$/, '').replace(/^index$/, '')
    return { file, routes: [route + (stem === '_middleware' ? '*' : stem)] }
  })
}

/** A Worker sees the requests for its assets only with `run_worker_first`. */
function firstWorkers(root: string, siteDir: string): Handler[] {
  return ['toml', 'json', 'jsonc'].flatMap(extension => {
    const { main, assets } = configAt(join(root, `wrangler.${extension}`))
    const { directory = '', run_worker_first: first } = Object(assets)
    if (typeof main !== 'string' || !first || resolve(root, String(directory)) !== siteDir)
      return []
    const routes =
      first === true
        ? ['/*']
        : [first]
            .flat()
            .map(String)
            .filter(one => !one.startsWith('!'))
    return { file: resolve(root, main), routes }
  })
}

/** The `_middleware` files in a function's directory and above it. */
export function middlewareAbove(entry: string): string[] {
  const dirs = dirsAbove(dirname(entry))
  const top = dirs.findLastIndex(dir => /^(?:functions|pages)$/.test(basename(dir)))
  return (top < 0 ? dirs : dirs.slice(0, top + 1))
    .flatMap(dir => codeFilesAt(join(dir, '_middleware')))
    .filter(mayRestrict)
}

/** The paths at which Netlify, Vercel or a framework with routes by file would serve a function. */
export function routesOfFunction(entry: string): string[] {
  const path = `/${relativePath(dirsAbove(dirname(entry)).at(-1) ?? '', entry)}`
  const name = /\/netlify\/functions\/([^/.]+)/.exec(path)?.[1]
  if (name !== undefined) return declaredRoutesOf(entry) ?? [`/.netlify/functions/${name}`]
  const [ownPath] = /\/(?:src\/)?(?:app|pages|routes|api)\/.*/.exec(path) ?? []
  return ownPath === undefined ? [] : [routeOf(ownPath.slice(1)) || '/']
}

/** Empty if the file is missing or invalid, in which case its platform deploys nothing either. */
export function configAt(path: string): Record<string, unknown> {
  try {
    return isFile(path) ? parseConfig(path) : {}
  } catch (error) {
    if (error instanceof CliError) return {}
    throw error
  }
}
