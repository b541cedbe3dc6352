/** Finds access rules in the configuration that web servers and hosts of static sites read. */

import { join, posix } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import {
  ClosedPaths,
  protectionsInHeaders,
  protectionsInRedirects,
} from '../../http/site/protection.ts'
import type { DroppedRule } from '../../model/manifests/dropped-rule.ts'
import { headersFile, redirectsFile } from '../../model/manifests/site.ts'
import { textAt } from '../files.ts'
import { parseConfig } from '../wrangler.ts'
import { findRestriction } from './htaccess.ts'
import { dirsAbove, isFile, namesIn, ruleFor, type Served } from './rule.ts'

/** The files of Apache and IIS apply to their own directory, and to those below it. */
export function directoryRules(served: Served): DroppedRule[] {
  const files = dirsOf(served).flatMap(dir =>
    namesIn(join(served.dir, dir))
      .filter(name => /^(?:\.htaccess|web\.config)$/i.test(name))
      .map(name => ({ dir, file: join(served.dir, dir, name), isApache: name.startsWith('.') })),
  )
  // A file that protects only itself hides nothing else, and `.well-known` is meant for everyone.
  const paths = served.paths.filter(
    one => !/\/(?:\.htaccess|web\.config)$|^\/\.well-known\//i.test(one),
  )
  const ofApache = files
    .filter(one => one.isApache)
    .map(one => ({ ...one, text: textAt(one.file) }))
  const found = findRestriction(ofApache, paths)
  return [
    ...ofApache
      .filter(({ dir }) => dir === found?.dir)
      .map(({ file }) => ({ file, path: found?.path })),
    ...files
      .filter(one => !one.isApache)
      .flatMap(({ dir, file }) =>
        ruleFor(file, iisRoutes(textAt(file), dir, paths), { ...served, paths }),
      ),
  ]
}

/** The directories that have a served file in or below them, each with a slash at both ends. */
function dirsOf({ paths }: Served): string[] {
  const dirs = new Set<string>()
  for (const path of paths)
    for (const { index } of path.matchAll(/\//g)) dirs.add(path.slice(0, index + 1))
  return [...dirs]
}

const iisRestriction = new RegExp(
  [
    String.raw`<deny\s`,
    String.raw`<remove\s[^>]*users=["']\*`,
    `accessType=["']Deny`,
    `allowUnlisted=["']false[^>]*>(?![^]*</(?:verbs|fileExtensions)>)`,
    String.raw`<add\s[^>]*ipAddress=[^>]*allowed=["']false`,
    String.raw`<anonymousAuthentication\s[^>]*enabled=["']false`,
  ].join('|'),
  'i',
)

function iisRoutes(text: string, dir: string, paths: readonly string[]): string[] {
  const xml = text.replace(/<!--.*?-->/gs, '')
  const location = /<location\b([^>]*)>(.*?)<\/location>/gis
  const parts = [['', '', xml.replace(location, '')], ...xml.matchAll(location)]
  const restricted = parts.flatMap(([, attributes = '', body = '']) => {
    const path = posix.join(dir, /path=["']([^"']*)/i.exec(attributes)?.[1] ?? '')
    return iisRestriction.test(body) ? [path, posix.join(path, '*')] : []
  })
  const segments = Array.from(
    xml.matchAll(/<add\s+segment=["']([^"']+)/gi),
    ([, name = '']) => `/${name.toLowerCase()}/`,
  )
  const isHidden = (path: string) =>
    path.startsWith(dir) && segments.some(one => `${path.toLowerCase()}/`.includes(one))
  return [...restricted, ...paths.filter(isHidden)]
}

type Config = Record<string, unknown>
/** The routes that a file restricts. */
type Reader = (path: string) => string[]

const everything = ['/*']
const ifHas =
  (pattern: RegExp): Reader =>
  path =>
    pattern.test(textAt(path)) ? everything : []

/** `sign` tells whether a file that cannot be parsed may hold a rule. */
function parsed(sign: RegExp, routesOf: (config: Config) => unknown[]): Reader {
  return path => {
    try {
      return routesOf(parseConfig(path)).map(String)
    } catch (error) {
      if (!(error instanceof CliError)) throw error
      return ifHas(sign)(path)
    }
  }
}

export function itemsOf(list: unknown): Config[] {
  return [list ?? []].flat().map(Object)
}

const hasKey = (map: unknown, name: string) =>
  Object.keys(Object(map)).some(key => key.toLowerCase() === name)
const refuses = (status: unknown) => /^40[134]$/.test(String(status))

/** A redirect for one role sends those visitors elsewhere, and hides nothing from the others. */
const netlify = parsed(/\brole\b|basic-auth|\b40[13]\b/i, ({ redirects, headers }) => [
  ...itemsOf(redirects).flatMap(({ from, status = 301, force, conditions }) => {
    const isForRole = hasKey(conditions, 'role') && !/^30\d$/.test(String(status))
    return isForRole || (force === true && refuses(status)) ? [from] : []
  }),
  ...itemsOf(headers).flatMap(one => (hasKey(one.values, 'basic-auth') ? [one.for] : [])),
])

const vercel = parsed(/"(?:missing|mitigate)"|\b40[13]\b/, ({ routes, redirects }) => {
  const all = itemsOf(routes)
  // The routes after this one apply only to paths without a file.
  const end = all.findIndex(one => one.handle === 'filesystem')
  const lacksCredential = ({ missing }: Config) =>
    itemsOf(missing).some(
      ({ type, key }) => type === 'cookie' || /authorization/i.test(String(key)),
    )
  return [...(end < 0 ? all : all.slice(0, end)), ...itemsOf(redirects)]
    .filter(one => /^40[13]$/.test(String(one.status)) || one.mitigate || lacksCredential(one))
    .map(one => one.src ?? one.source)
})

const azure = parsed(
  /allowedRoles|allowedIpRanges/,
  ({ routes, networking, forwardingGateway }) => {
    const isForRoles = (roles: unknown) => Array.isArray(roles) && !roles.includes('anonymous')
    const isForReading = (methods: unknown) => !Array.isArray(methods) || methods.includes('GET')
    const isLimited =
      Object(networking).allowedIpRanges?.length > 0 || Object(forwardingGateway).requiredHeaders
    return [
      ...itemsOf(routes)
        .filter(
          one =>
            isForReading(one.methods) && (isForRoles(one.allowedRoles) || refuses(one.statusCode)),
        )
        .map(one => one.route),
      ...(isLimited ? everything : []),
    ]
  },
)

const nginx = ifHas(/^[^#\n]*\bauth_(?:basic|request)\s+(?!off\b)/m)

const readers: Readonly<Record<string, Reader>> = {
  'netlify.toml': netlify,
  'vercel.json': vercel,
  'staticwebapp.config.json': azure,
  'Staticfile.auth': () => everything,
  'static.json': ifHas(/"basic_auth"\s*:\s*true/),
  'nginx.conf': nginx,
  'default.conf': nginx,
  Caddyfile: ifHas(/^\s*(?:basic_?auth|forward_auth)\b/m),
}

/** The files of hosts are at the top of a site, or of the project that builds it. */
export function hostRules(served: Served): DroppedRule[] {
  return dirsAbove(served.dir).flatMap(dir =>
    Object.entries(readers).flatMap(([name, read]) => {
      const file = join(dir, name)
      return isFile(file) ? ruleFor(file, read(file), served) : []
    }),
  )
}

/** fnd closes the paths of `_headers` and `_redirects`, but only from the files in `applied`. */
export function unappliedRules({ dir, paths }: Served, applied: readonly string[]): DroppedRule[] {
  const parsers = { [headersFile]: protectionsInHeaders, [redirectsFile]: protectionsInRedirects }
  return Object.entries(parsers)
    .filter(([name]) => !applied.includes(name))
    .flatMap(([name, parse]) =>
      dirsAbove(dir).flatMap(above => {
        const file = join(above, name)
        const rules = parse(textAt(file))
        const closed = new ClosedPaths(rules)
        const path = rules.length === 0 ? undefined : paths.find(one => closed.hasFile(one))
        return path === undefined ? [] : { file, path }
      }),
    )
}
