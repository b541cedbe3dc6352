/** Settings of the virtual IP: an address of the cluster that moves between its nodes. */
import { isIP } from 'node:net'
import type { ClusterConfig } from './cluster.ts'
import type { Env, Reader } from './reader.ts'

export interface VirtualAddress {
  readonly host: string
  readonly prefixLength: number
  /** 4 or 16 bytes. */
  readonly bytes: Uint8Array
}

export interface VirtualIpCommand {
  /** A command line for `/bin/sh -c`. */
  readonly text: string
  readonly env: Env
  readonly timeoutMs: number
}

export interface VirtualIpConfig {
  /** These addresses move together. May be empty if there is a command. */
  readonly addresses: readonly VirtualAddress[]
  /** `''`: the interface whose network contains the address. */
  readonly interface: string
  /** Runs instead of configuring an interface. */
  readonly command: VirtualIpCommand | undefined
}

export interface VirtualIpFlags {
  readonly virtualIp?: string
  readonly virtualIpInterface?: string
  readonly virtualIpCommand?: string
}

interface Node {
  /** Where the HTTP API listens. */
  readonly host: string
  readonly cluster: ClusterConfig
}

export function readVirtualIp(
  read: Reader,
  flags: VirtualIpFlags,
  env: Env,
  node: Node,
): VirtualIpConfig | undefined {
  const texts = read.list('FND_VIRTUAL_IP', flags.virtualIp)
  const name = flags.virtualIpInterface ?? read.text('FND_VIRTUAL_IP_INTERFACE')
  const text = flags.virtualIpCommand ?? read.text('FND_VIRTUAL_IP_COMMAND')
  const timeoutMs = read.durationMs('FND_VIRTUAL_IP_COMMAND_TIMEOUT')
  if (timeoutMs === 0) read.errors.push('FND_VIRTUAL_IP_COMMAND_TIMEOUT: must be more than 0')
  if (name !== '' && (texts.length === 0 || text !== '')) {
    read.errors.push('--virtual-ip-interface needs --virtual-ip, and excludes --virtual-ip-command')
  }
  if (texts.length === 0 && text === '') return undefined
  const addresses = texts.toSorted().flatMap(one => {
    const address = parseVirtualAddress(one)
    const error =
      address === undefined
        ? `"${one}" is not a unicast address such as 10.0.0.100/24 or 2001:db8::100/64`
        : conflictOf(address, node, text === '')
    if (error !== undefined) read.errors.push(`--virtual-ip: ${error}`)
    return address ?? []
  })
  const hosts = addresses.map(({ host }) => host).join(',')
  const commandEnv = { ...env, FND_VIRTUAL_IP: hosts, FND_NAME: node.cluster.name }
  const command = text === '' ? undefined : { text, timeoutMs, env: commandEnv }
  return { addresses, interface: name, command }
}

function parseVirtualAddress(text: string): VirtualAddress | undefined {
  const [, given = '', prefix] = /^([\da-f:.]+)(?:\/(\d{1,3}))?$/i.exec(text) ?? []
  if (isIP(given) === 0) return undefined
  const host = canonical(given)
  const bytes = addressBytes(host)
  const prefixLength = Number(prefix ?? bytes.length * 8)
  const first = bytes[0] ?? 0
  const isUnicast =
    bytes.length === 4
      ? first !== 0 && first !== 127 && first < 224 && hasHostPart(bytes, prefixLength)
      : first !== 0 && first !== 0xff && !host.startsWith('fe80:')
  const isValid = isUnicast && prefixLength >= 1 && prefixLength <= bytes.length * 8
  return isValid ? { host, prefixLength, bytes } : undefined
}

/** False for the address of an IPv4 network itself, and for its broadcast address. */
function hasHostPart(bytes: Buffer, prefixLength: number): boolean {
  const size = 2 ** (32 - prefixLength)
  const hostPart = bytes.readUInt32BE(0) % size
  return size <= 2 || (hostPart !== 0 && hostPart !== size - 1)
}

function canonical(host: string): string {
  const url = `http://[${host}]`
  return URL.canParse(url) ? new URL(url).hostname.slice(1, -1) : host
}

/** `host` is a valid IPv4 or IPv6 address. */
export function addressBytes(host: string): Buffer {
  if (isIP(host) === 4) return Buffer.from(host.split('.').map(Number))
  const [head = '', tail = ''] = canonical(host)
    .split('::')
    .map(half => half.replace(/([^:]+):?/g, (_, group: string) => group.padStart(4, '0')))
  return Buffer.from(head + tail.padStart(32 - head.length, '0'), 'hex')
}

function conflictOf(address: VirtualAddress, node: Node, isLocal: boolean): string | undefined {
  const { advertise, peerListen } = node.cluster
  const wildcard = address.bytes.length === 4 ? '0.0.0.0' : '[::]'
  if (isLocal && node.host !== '::' && node.host !== wildcard) {
    return (
      `fnd listens on ${node.host}, so it would not be reachable at ${address.host}; ` +
      `use --listen ${wildcard}:<port>`
    )
  }
  if ([advertise?.host ?? '', peerListen.host].map(canonical).includes(address.host)) {
    return (
      `${address.host} moves between nodes, so other nodes cannot reach this one there; ` +
      "set --advertise and --peer-listen to the machine's own address"
    )
  }
  return undefined
}
