/** Decides whether a service is public, and at which port. Pure. */
import { formatAddress } from '../../../base/parse/address.ts'
import { databaseWarningOf, isOnlyLocal } from '../../../model/network/published-ports.ts'
import { tunnelPortsMax } from '../../../model/network/tunnel-ports.ts'
import { databasePorts } from '../../../model/services/known-ports.ts'
import { published } from '../../../model/settings/sections/published.ts'
import { anyOf } from '../patterns.ts'
import type { Value } from '../spec/value.ts'
import type { Fields } from './settings.ts'

/**
 * Databases are recognized by their image. Some speak HTTP, often without a password, so a start
 * could not tell them from a web service.
 */
const databaseImage = anyOf(`
  postgres(ql)? postgis pgvector timescaledb(-ha)? pgbouncer mysql(-server)? mariadb
  percona(-server)? mongo(db)? redis(mod|-stack(-server)?)? valkey keydb dragonfly memcached
  elasticsearch opensearch solr meilisearch typesense qdrant weaviate chroma
  clickhouse(-server)? couchdb influxdb questdb neo4j arangodb surrealdb rethinkdb cassandra
  scylla cockroach etcd zookeeper (cp-)?kafka rabbitmq nats`)
/** FTP, SSH, mail, DNS, LDAP and message brokers. */
const otherProtocolPorts = [
  21, 22, 25, 53, 110, 143, 389, 465, 587, 636, 993, 995, 1025, 1883, 2222, 4222, 5672, 8883, 9092,
]
/** Node's debugger speaks HTTP, and runs any code that it is sent. */
const debuggerPorts = [9229, 9230]
const tlsPorts = [443]
const usualWebPorts = [80, 8080, 8000, 3000]

const tlsImage = anyOf(`
  traefik caddy-docker-proxy nginx-proxy(-manager)? acme-companion https-portal swag certbot`)

function imageNameOf(service: Value): string {
  return (service.textOf('image') ?? '').replace(/^.*\//, '').replace(/[:@].*/, '')
}

interface Published {
  readonly port: number
  readonly label: string
  /** Whether the port is bound to one address of the host, such as 127.0.0.1. */
  readonly isLocal: boolean
  readonly whyPrivate: string | undefined
  /** The port as an entry of `publish`; undefined if the user cannot want to publish it. */
  readonly entry: string | undefined
}

function publishedOf(service: Value, item: Value): Published | undefined {
  const target = item.textOf('target') ?? ''
  const port = Number(/^(\d+)(?:-\d+)?$/.exec(target)?.[1])
  if (!(port >= 1 && port <= 65_535)) return item.refuse('needs a port from 1 to 65535')
  const protocol = item.textOf('protocol') ?? 'tcp'
  const isDatabase = databaseImage.test(imageNameOf(service)) || databasePorts.includes(port)
  const reasons = [
    protocol !== 'tcp' && 'it is not TCP',
    isDatabase && 'it belongs to a database',
    otherProtocolPorts.includes(port) && 'it does not speak HTTP',
    debuggerPorts.includes(port) && 'it belongs to a debugger',
    tlsPorts.includes(port) && 'fnd ends TLS itself',
    target.includes('-') && 'it is a range; choose one with x-fnd.port',
  ]
  return {
    port,
    label: protocol === 'tcp' ? target : `${target}/${protocol}`,
    isLocal: !['0.0.0.0', '::'].includes(item.textOf('host_ip') ?? '::'),
    whyPrivate: reasons.find(Boolean) || undefined,
    entry: entryOf(item, port),
  }
}

function entryOf(item: Value, port: number): string | undefined {
  const [target = '', protocol = 'tcp'] = [item.textOf('target'), item.textOf('protocol')]
  // Docker would choose a free port, but a published one is the same on every node.
  const outer = item.textOf('published')?.replace(/^0$/, '') || target
  if (tlsPorts.includes(port) || (protocol === 'tcp' && ['80', '443'].includes(outer)))
    return undefined
  const given = item.textOf('host_ip')?.replace(/^(?:0\.0\.0\.0|::)$/, '')
  const host = debuggerPorts.includes(port) ? '127.0.0.1' : given
  const prefix = host ? formatAddress({ host, port }).replace(/\d+$/, '') : ''
  const entry = `${prefix}${outer}:${target}${protocol === 'tcp' ? '' : `/${protocol}`}`
  return published.ports.type.parse(entry)
}

/** Whether `publish` leads to the entry's port already. */
function isPublishedBy({ publish = '' }: Fields, { port, label }: Published): boolean {
  const protocol = label.split('/')[1] ?? 'tcp'
  const all = published.ports.type.read(publish) ?? []
  return all.some(one => one.target === port && one.protocol === protocol)
}

/** Whether an entry of `publish` has the two numbers of an entry of `ports` in the other order. */
function isSwapped(entry: string, service: Value): boolean {
  const [{ port, target } = { port: 0, target: 0 }] = published.ports.type.read(entry) ?? []
  const pairs = service
    .itemsOf('ports')
    .map(one => `${one.textOf('published')}:${one.textOf('target')}`)
  return pairs.includes(`${target}:${port}`) && !pairs.includes(`${port}:${target}`)
}

function warnOfSwappedEntries(service: Value, { publish = '' }: Fields): void {
  for (const entry of publish.split(',').filter(one => isSwapped(one, service))) {
    const fix = "write its numbers as in ports, because the container's port comes last"
    service.get('x-fnd', 'publish')?.warn(`has ${entry}, which seems swapped; ${fix}`)
  }
}

/**
 * Returns the line that opens the service's closed ports. Only a start shows whether the port for
 * visitors speaks HTTP, so a deploy asks for this at its end. The line repeats the present entries
 * of `publish`, because it replaces them.
 */
export function publishAdvice(
  name: string,
  service: Value,
  own: Fields,
  servesHttp: boolean,
): string | undefined {
  const { type } = published.ports
  const all = service.itemsOf('ports').flatMap(item => publishedOf(service, item) ?? [])
  const httpLabel = servesHttp ? String(own.port) : undefined
  const closed = all.filter(one => one.label !== httpLabel && !isPublishedBy(own, one))
  const entries = (own.publish?.split(',') ?? []).filter(one => one && !isSwapped(one, service))
  const labels: string[] = []
  let isOnlyBound = true
  for (const { entry, label, isLocal } of closed) {
    if (entry === undefined || type.read([...entries, entry].join()) === undefined) continue
    entries.push(entry)
    labels.push(label)
    isOnlyBound &&= isLocal
  }
  if (labels.length === 0) return undefined
  const line = `publish: [${entries.map(one => `'${one}'`).join(', ')}]`
  const where =
    service.get('x-fnd') === undefined
      ? `to the service: x-fnd: {${line}}`
      : `under its x-fnd: ${line}`
  const verb = own.publish ? 'write this' : 'add this line'
  const ports = `${labels.length === 1 ? 'port' : 'ports'} ${labels.join(', ')}`
  const place = isOnlyBound ? 'at that address of the nodes' : 'on every node'
  const hasOtherCandidate = closed.some(one => !one.whyPrivate && one.port !== own.port)
  const choice =
    !servesHttp && hasOtherCandidate
      ? `${name}: if another of its ports serves pages, name that one in x-fnd.port\n`
      : ''
  return `${choice}${name}: to open ${ports} ${place}, ${verb} ${where}`
}

/** The TCP ports in `ports`, which get an address for tunnels. */
export function listedPortsOf(service: Value): string {
  const items = service.itemsOf('ports').filter(one => (one.textOf('protocol') ?? 'tcp') === 'tcp')
  const targets = items.map(one => one.textOf('target') ?? '').filter(one => /^\d+$/.test(one))
  return [...new Set(targets)].slice(0, tunnelPortsMax).join()
}

/** Warns of a database on an unusual port, since the server knows only the usual ones. */
function warnOfDatabase(name: string, service: Value, { publish = '' }: Fields): void {
  const open = (published.ports.type.read(publish) ?? []).filter(one => !isOnlyLocal(one))
  if (!databaseImage.test(imageNameOf(service))) return
  for (const one of open.filter(({ target }) => !databasePorts.includes(target)))
    service.origin.scope.reading.notes.add(`warning: ${databaseWarningOf(name, one)}`)
}

export const privateFields: Fields = {
  port: undefined,
  host: undefined,
  path: undefined,
  redirect_www: undefined,
  triggers: [],
}

/**
 * `own` has the fields under `x-fnd`. Docker publishes no port of a service whose networks are all
 * internal.
 */
export function publicFields(
  name: string,
  service: Value,
  own: Fields,
  isInternal: boolean,
): Fields {
  const { notes } = service.origin.scope.reading
  const all = service.itemsOf('ports').flatMap(item => publishedOf(service, item) ?? [])
  const hasHost = Boolean(own.host?.some(Boolean) || own.triggers?.some(one => one.host?.length))
  const open = all.filter(one => hasHost || !(one.isLocal || isInternal))
  const web = open.filter(one => one.whyPrivate === undefined)
  const usable = web.filter(one => !one.isLocal || web.every(it => it.isLocal)).map(one => one.port)
  const chosen = own.port || (usable.find(one => usualWebPorts.includes(one)) ?? usable[0])
  const port = hasHost || open.length > 0 ? chosen : undefined
  const candidates = new Set(all.flatMap(one => (one.whyPrivate ? [] : one.port)))
  const remedy = candidates.size > 1 ? 'x-fnd.host and x-fnd.port make' : 'x-fnd.host makes'
  const cause = isInternal ? 'its networks are internal' : 'it is bound to one address of the host'
  const closed = all.filter(one => one.label !== String(port) && !isPublishedBy(own, one))
  for (const one of closed) {
    const otherwise =
      port !== undefined
        ? `a service has one public port, here ${port}; x-fnd.port chooses another`
        : `${cause}; ${remedy} it public`
    notes.add(`${name}: port ${one.label} stays private, because ${one.whyPrivate ?? otherwise}`)
  }
  warnOfSwappedEntries(service, own)
  warnOfDatabase(name, service, own)
  if (port !== undefined) return { port }
  if (hasHost || own.port || own.path || own.triggers?.length) {
    const fix = 'to make it public, list a web port in ports, or set both host and port here'
    service.get('x-fnd')?.warn(`gives the service no address, because it is private; ${fix}`)
  }
  return privateFields
}

/**
 * Returns advice for a start that waits for the port `awaited`, while the service listens on other
 * ports.
 */
export function otherPortAdvice(
  service: Value | undefined,
  awaited: number,
  open: readonly number[],
): string | undefined {
  const items = service?.itemsOf('ports') ?? []
  const item = items.find(one => one.textOf('target') === String(awaited))
  if (item === undefined) return undefined
  const published = item.textOf('published')
  if (open.includes(Number(published)))
    return `if the numbers in ports are swapped, write "${awaited}:${published}"; the container's port comes last`
  const port = open.find(one => usualWebPorts.includes(one)) ?? open[0]
  return `if it serves its pages on port ${port}, set x-fnd.port: ${port}`
}

/** Undefined unless the service looks like a proxy that ends TLS, or gets certificates for one. */
export function proxyAdvice(name: string, service: Value): string | undefined {
  const endsTls = service
    .itemsOf('ports')
    .some(one => [one.textOf('target'), one.textOf('published')].includes('443'))
  if (!endsTls && !tlsImage.test(imageNameOf(service))) return undefined
  return (
    `warning: ${name} seems to provide HTTPS, which fnd does itself. If it is only a proxy for ` +
    `that, remove it, or write "${name}: !reset null" in a second file, and give the service ` +
    'behind it "x-fnd: {host: example.com, port: <its port>}". If it stays, it must serve plain ' +
    'HTTP without a redirect to HTTPS'
  )
}
