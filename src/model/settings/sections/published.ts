/** The settings of ports that every node opens for a service. Pure. */

import { formatAddress } from '../../../base/parse/address.ts'
import { type FnFacts, type Reason, readSettings, type Section } from '../setting.ts'
import { type SettingType, seconds, string, tcpPorts } from '../setting-types.ts'

export interface PublishedPort {
  /** Undefined for all addresses of a node. */
  readonly host: string | undefined
  readonly port: number
  /** The port on which the service listens. */
  readonly target: number
  readonly protocol: 'tcp' | 'udp'
}

const publishedMax = 128
const range = String.raw`([1-9]\d{0,4})(?:-([1-9]\d{0,4}))?`
const entry = new RegExp(
  String.raw`^(?:(?:([\d.]+)|\[([\da-f:]+)\]):(?=.*:))?(?:${range}:)?${range}(?:/(tcp|udp))?$`,
  'i',
)

/** Reads `[address:][port:]target[/udp]`, in which both ports may be ranges of the same length. */
function parseEntry(text: string): PublishedPort[] | undefined {
  const [, ipv4, ipv6, from, to, targetFrom, targetTo, suffix] = entry.exec(text) ?? []
  if (targetFrom === undefined) return undefined
  // An address has many spellings, and conflicts are found by comparing texts.
  const host = URL.parse(`http://${ipv4 ?? `[${ipv6 ?? '::'}]`}`)?.hostname.replace(/[[\]]/g, '')
  if (host === undefined || (ipv4 !== undefined && host !== ipv4)) return undefined
  const [port, target] = [Number(from ?? targetFrom), Number(targetFrom)]
  const length = Number(targetTo ?? target) - target + 1
  const isEqual = from === undefined || Number(to ?? port) - port + 1 === length
  if (!isEqual || length < 1 || length > publishedMax) return undefined
  if (Math.max(port, target) + length > 2 ** 16) return undefined
  const protocol = suffix?.toLowerCase() === 'udp' ? 'udp' : 'tcp'
  return Array.from({ length }, (_, at) => ({
    host: host === '::' ? undefined : host,
    port: port + at,
    target: target + at,
    protocol,
  }))
}

/** Whether a node could not listen on both. */
export function overlaps(a: PublishedPort, b: PublishedPort): boolean {
  return a.port === b.port && a.protocol === b.protocol && (covers(a, b) || covers(b, a))
}

/** Whether `a` listens on every address that `b` does. */
export function covers({ host: a }: PublishedPort, { host: b }: PublishedPort): boolean {
  return a === undefined || a === b || (a === '0.0.0.0' && b?.includes(':') === false)
}

/** Returns a label such as `2222` or `127.0.0.1:53/udp`. */
export function labelOf({ host, port, protocol }: PublishedPort): string {
  const address = host === undefined ? String(port) : formatAddress({ host, port })
  return protocol === 'udp' ? `${address}/udp` : address
}

function parseEntries(stored: string): PublishedPort[] | undefined {
  const entries = stored.split(',').map(parseEntry)
  if (!entries.every(one => one !== undefined)) return undefined
  const all = entries.flat()
  if (all.length > publishedMax) return undefined
  return all.some(a => all.some(b => a !== b && overlaps(a, b))) ? undefined : all
}

/** Stored as it is written: `2222:22,127.0.0.1:1700:1700/udp`. */
const publishedPorts: SettingType<string, readonly PublishedPort[]> = {
  ...string(
    'ports',
    `up to ${publishedMax} different ports such as 2222:22, 127.0.0.1:8001:80 or 1700:1700/udp`,
    stored => parseEntries(stored) !== undefined,
  ),
  isList: true,
  parse: text => {
    const stored = [...new Set(text.split(',').map(one => one.trim()))].join()
    return parseEntries(stored) && stored
  },
  read: parseEntries,
}

export const published = {
  ports: {
    name: 'publish',
    type: publishedPorts,
    help: 'open this port on every node, and pass its traffic to a port of the service',
    note: 'See [Published ports](../topics/published-ports.md). In YAML, it is a list. Without `any_port`, a service restarts when its own ports change.',
    restarts: false,
  },
  proxiedPorts: {
    name: 'proxy-protocol',
    type: tcpPorts,
    help: "send the client's address, in the PROXY protocol, to this published port of the service",
    note: "It names the service's own port, and is a list in YAML. See [The client's address](../topics/published-ports.md#the-clients-address).",
    restarts: false,
    ignoredWhen: namesOtherPort,
  },
  idleTimeoutS: {
    name: 'publish-idle-timeout',
    type: seconds(1, 7 * 86_400),
    default: 3600,
    help: 'close a connection to a published port after this time without traffic, in seconds or with a unit',
    restarts: false,
    ignoredWhen: publishesNoTcp,
  },
} as const satisfies Section

function tcpTargetsOf({ annotations }: FnFacts): number[] {
  const { ports = [] } = readSettings(published, annotations)
  return ports.flatMap(({ protocol, target }) => (protocol === 'tcp' ? target : []))
}

function publishesNoTcp(facts: FnFacts): Reason {
  return tcpTargetsOf(facts).length === 0 && 'it needs a TCP port in publish'
}

function namesOtherPort(facts: FnFacts): Reason {
  const { proxiedPorts = [] } = readSettings(published, facts.annotations)
  const other = proxiedPorts.find(port => !tcpTargetsOf(facts).includes(port))
  return other !== undefined && `no entry of publish leads to TCP port ${other} of the service`
}
