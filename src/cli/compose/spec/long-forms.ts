/** Rewrites the short forms of a service as the long ones, which can be merged. Pure. */
import { posix } from 'node:path'
import { Value } from './value.ts'

type Rewrite = (value: Value) => Value

function fields(rewrites: Readonly<Record<string, Rewrite>>): Rewrite {
  return value => {
    if (!(value.content instanceof Map)) return value
    const entries = new Map(value.content)
    for (const [key, rewrite] of Object.entries(rewrites)) {
      const one = value.get(key)
      if (one !== undefined) entries.set(key, rewrite(one))
    }
    return value.with(entries)
  }
}

/** Returns a rewrite that expands a string into a map with the string under `key`. */
export function shortFor(key: string): Rewrite {
  return value =>
    typeof value.content === 'string' ? value.withFields({ [key]: value.content }) : value
}

export function asList(value: Value): Value {
  return typeof value.content === 'string' ? value.with([value.part(value.content)]) : value
}

function eachText(rewrite: (value: Value) => Value | undefined): Rewrite {
  const rewriteText = (one: Value) => (typeof one.content === 'string' ? (rewrite(one) ?? []) : one)
  return value => value.with(asList(value).items().flatMap(rewriteText))
}

function listAsMap(entryOf: (item: Value) => [string, Value]): Rewrite {
  return value =>
    Array.isArray(value.content) ? value.with(new Map(value.content.map(entryOf))) : value
}

const assignments = listAsMap(item => {
  const [name = '', text = null] = item.text().split(/=(.*)/s)
  // A name with white space is dropped: messages show names, and in the mistaken form
  // `NAME: $PASSWORD` the name would contain the password.
  if (/\s/.test(name)) return ['', item.with('')]
  if (text !== null) return [name, item.with(text)]
  const { origin } = item
  return [name, new Value(origin.scope.lookup(name) ?? null, { ...origin, variables: [name] })]
})

function port(value: Value): Value | undefined {
  const [, address, published, target, protocol] =
    /^(?:(?:(.*):)?([\d-]*):)?(\d+(?:-\d+)?)(?:\/(\w+))?$/.exec(value.text()) ?? []
  if (target === undefined) return value.refuse('must be like 8080:80 or 127.0.0.1:8080:80')
  const host_ip = address?.replace(/^\[|\]$/g, '')
  return value.withFields({ host_ip, published, target, protocol: protocol?.toLowerCase() })
}

const mountModes = /^(?:r[ow]|[zZ]|nocopy|cached|delegated|consistent|r?(?:private|shared|slave))$/

function mount(value: Value): Value | undefined {
  const [, source, target, modes] =
    /^(?:((?:[A-Za-z]:(?=\\|\/.*:\/))?[^:]+):)?([^:]+)(?::([^:]+))?$/.exec(value.text()) ?? []
  const options = modes?.split(',') ?? []
  if (target === undefined || !options.every(one => mountModes.test(one)))
    return value.refuse('must be like data:/var/lib/data or ./site.conf:/etc/site.conf:ro')
  const type = /^(?:[./~\\]|\w:)/.test(source ?? '') ? 'bind' : 'volume'
  return value.withFields({ type, source, target, read_only: String(options.includes('ro')) })
}

const sources = eachText(shortFor('source'))
const build = fields({ args: assignments, labels: assignments, secrets: sources })

export const withLongForms: Rewrite = fields({
  build: value => build(shortFor('context')(value)),
  configs: sources,
  depends_on: listAsMap(item => [
    item.text(),
    item.withFields({ condition: 'service_started', required: 'true' }),
  ]),
  env_file: eachText(shortFor('path')),
  environment: assignments,
  extends: shortFor('service'),
  extra_hosts: listAsMap(item => {
    const [name = '', address = null] = item.text().split(/[=:](.*)/s)
    return [name, item.with(address)]
  }),
  labels: assignments,
  networks: listAsMap(item => [item.text(), item.with(null)]),
  ports: eachText(port),
  secrets: sources,
  tmpfs: asList,
  volumes: eachText(mount),
})

/** Where an entry of `volumes`, `secrets` or `configs` appears in the container. */
export function targetOf(section: string, item: Value): string {
  const target = item.textOf('target') ?? (section === 'volumes' ? '' : item.textOf('source'))
  return posix.resolve(section === 'secrets' ? '/run/secrets' : '/', target ?? '')
}
