/** The host names of triggers: their syntax, their annotations, and a web service's default. */
import { createHash } from 'node:crypto'
import type { Annotations } from '../objects.ts'
import type { Check } from '../settings/setting-types.ts'
import { type Pattern, patternError, wholePattern } from './patterns.ts'

/** A host name, optionally with a path, at which a trigger is served too; or a list of them. */
export const hostSetting = 'fnd.io/host'
/** The name that a deploy chose for a web service without an address of its own. */
export const defaultHostSetting = 'fnd.io/default-host'
/** Allows a trigger to use a path under another app's host name. */
export const shareHostSetting = 'fnd.io/share-host'
/** Redirects `www.shop.example` to the host `shop.example`, or the reverse. */
export const redirectWwwSetting = 'fnd.io/redirect-www'

export interface Host {
  /** `shop.example` or `*.shop.example`. */
  readonly name: string
  /** The path as it was given, or `''` for the whole host. */
  readonly path: string
  readonly pattern: Pattern
  /** Set if requests are only redirected to this name. */
  readonly redirectTo?: string
}

const hostsMax = 100
const labelLengthMax = 63
const hostName = /^(?=.{1,253}$)(?:[a-z\d](?:[a-z\d-]{0,61}[a-z\d])?\.)+[a-z](?:[a-z\d-]*[a-z\d])?$/

export function isHostName(text: string): boolean {
  return hostName.test(text)
}

/** Accepts `shop.example`, `*.shop.example`, or a path under either: `shop.example/api/*`. */
export const hostAddress: Check = value => {
  const [, name = '', source = '/*'] = /^(?:\*\.)?([^/]*)(\/.*)?$/.exec(String(value)) ?? []
  if (typeof value !== 'string' || !isHostName(name)) {
    const given = JSON.stringify(value).slice(0, 300)
    return `must be a lowercase host name that contains a dot, such as "shop.example" or "*.shop.example", not ${given}${spellingHint(name)}`
  }
  return patternError(source)
}

function spellingHint(name: string): string {
  if (/^https?:$/.test(name)) return `; leave out ${name}//`
  const ascii = /[^ -~]/.test(name) ? URL.parse(`http://${name}`)?.hostname : undefined
  return ascii && isHostName(ascii) ? `; write the name in punycode: ${ascii}` : ''
}

export const hostAddresses: Check = value => {
  if (!Array.isArray(value)) return hostAddress(value)
  if (value.length === 0 || value.length > hostsMax) return `must list 1 to ${hostsMax} host names`
  return value.map(hostAddress).find(error => error !== undefined)
}

export function isWildcard(name: string): boolean {
  return name.startsWith('*')
}

/** The wildcard that covers a name. As in a certificate, `*` stands for one label. */
export function wildcardOf(name: string): string {
  return `*${name.slice(name.indexOf('.'))}`
}

/** All hosts of a trigger. Those that only redirect come last. */
export function hostsOf(annotations: Annotations): Host[] {
  const text = annotations[hostSetting] ?? annotations[defaultHostSetting]
  if (text === undefined) return []
  const hosts = [...new Set([JSON.parse(text) as string | string[]].flat())].map(hostFrom)
  if (annotations[redirectWwwSetting] !== 'true') return hosts
  const redirects = hosts
    .filter(({ name }) => !isWildcard(name))
    .map(host => ({ ...host, name: withOrWithoutWww(host.name), redirectTo: host.name }))
    .filter(({ name }) => isHostName(name) && !hosts.some(host => host.name === name))
  return [...hosts, ...redirects]
}

function hostFrom(text: string): Host {
  const slash = text.indexOf('/')
  const [name, path] = slash < 0 ? [text, ''] : [text.slice(0, slash), text.slice(slash)]
  return { name, path, pattern: wholePattern(path || '/*') }
}

function withOrWithoutWww(name: string): string {
  return name.startsWith('www.') ? name.slice('www.'.length) : `www.${name}`
}

/** The host fields of a deploy, in the API and in project files. */
export interface HostFields {
  /** An empty list removes the host names. */
  readonly host?: string | readonly string[] | undefined
  readonly share_host?: boolean | undefined
  readonly redirect_www?: boolean | undefined
}

/** Converts the fields to annotations, as the API takes them: `''` removes one. */
export function hostAnnotations({ host, share_host, redirect_www }: HostFields) {
  const annotations: Record<string, unknown> = {}
  if (host) annotations[hostSetting] = host.length === 0 ? '' : oneOrList([host].flat())
  if (host?.length && share_host === true) annotations[shareHostSetting] = true
  if (host && host.length === 0) annotations[redirectWwwSetting] = ''
  if (redirect_www !== undefined) annotations[redirectWwwSetting] = redirect_www || ''
  return annotations
}

/** A single host is a string, which older nodes understand. */
function oneOrList(hosts: readonly string[]): string | readonly string[] {
  return (hosts.length === 1 && hosts[0]) || hosts
}

/** Normalises the hosts of flags or a project file. There, an empty one stands for none. */
export function hostField(given: readonly string[] | undefined): HostFields['host'] {
  return given && oneOrList(given.filter(host => host !== '').map(host => host.toLowerCase()))
}

/**
 * The domains of an app's default host names, in order of preference. Names that differ only in
 * case or punctuation give the same label, which then belongs only to an app of exactly that name.
 */
export function appDomainsOf(app: string, domain: string, allApps: readonly string[]): string[] {
  const taken = new Set(allApps.filter(name => name !== app).map(name => labelOf(name, '')))
  const labels = labelsOf(app, app).filter(label => label === app || !taken.has(label))
  return labels.map(label => `${label}.${domain}`)
}

/** The default host names of a web service, in order of preference. */
export function defaultHostsOf(app: string, fn: string, appDomains: readonly string[]): string[] {
  return appDomains.flatMap(domain => labelsOf(fn, `${app}/${fn}`).map(one => `${one}.${domain}`))
}

/** Returns the plain DNS label, and one with a hash suffix in case the plain label is taken. */
function labelsOf(name: string, path: string): string[] {
  const tag = createHash('sha256').update(path).digest('hex').slice(0, 6)
  return ['', `-${tag}`].map(suffix => labelOf(name, suffix))
}

function labelOf(name: string, suffix: string): string {
  const label = name
    .toLowerCase()
    .replace(/[^a-z\d-]+/g, '-')
    .slice(0, labelLengthMax - suffix.length)
    .replace(/^-+|-+$/g, '')
  return (label || 'x') + suffix
}
