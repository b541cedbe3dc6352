/**
 * The PROXY protocol, versions 1 and 2 (haproxy.org, proxy-protocol.txt): a proxy begins each
 * connection with its client's address. Pure.
 */
import { isIP } from 'node:net'

export type ProxyHeader =
  /** `address` is undefined for the proxy's own connections, such as health checks. */
  | { readonly address: string | undefined; readonly length: number }
  | 'more'
  /** The connection begins with something else, such as a request or a TLS handshake. */
  | 'absent'
  | 'bad'

const signature = Buffer.from('\r\n\r\n\0\r\nQUIT\n', 'latin1')
const textBytesMax = 107
/** Signature, version and command, family, length. */
const binaryBytesMin = 16
/** Version 2 in the upper half, the command in the lower. */
const localCommand = 0x20
const proxyCommand = 0x21
/** The size of the address block by family: unspecified, IPv4, IPv6, Unix. */
const addressBytes = [0, 12, 36, 216]

export function parseProxyHeader(bytes: Buffer): ProxyHeader {
  const known = Math.min(bytes.length, signature.length)
  if (bytes.compare(signature, 0, known, 0, known) === 0) return parseBinary(bytes)
  return parseText(bytes.toString('latin1', 0, textBytesMax))
}

function parseText(text: string): ProxyHeader {
  if (!'PROXY '.startsWith(text.slice(0, 6))) return 'absent'
  const end = text.indexOf('\r\n')
  if (end === -1) return text.length < textBytesMax ? 'more' : 'bad'
  const [, family = '', from = '', to = '', ...ports] = text.slice(0, end).split(' ')
  const length = end + 2
  if (family === 'UNKNOWN') return { address: undefined, length }
  const isAddress = (address: string) => family === `TCP${isIP(address)}` && !address.includes('%')
  const isPort = (port: string) => /^\d{1,5}$/.test(port) && Number(port) <= 65_535
  const isValid = /^TCP[46]$/.test(family) && isAddress(from) && isAddress(to)
  if (!isValid || ports.length !== 2 || !ports.every(isPort)) return 'bad'
  return { address: family === 'TCP4' ? from : canonical(from), length }
}

function parseBinary(bytes: Buffer): ProxyHeader {
  if (bytes.length < binaryBytesMin) return 'more'
  const [command, protocol = 0] = bytes.subarray(signature.length)
  const length = binaryBytesMin + bytes.readUInt16BE(binaryBytesMin - 2)
  if (command !== localCommand && command !== proxyCommand) return 'bad'
  if (bytes.length < length) return 'more'
  if (command === localCommand) return { address: undefined, length }
  const block = bytes.subarray(binaryBytesMin, length)
  const [family, transport] = [protocol >> 4, protocol & 15]
  const blockBytes = addressBytes[family]
  if (blockBytes === undefined || block.length < blockBytes || transport > 2) return 'bad'
  if (family === 1) return { address: block.subarray(0, 4).join('.'), length }
  if (family !== 2) return { address: undefined, length }
  const words = [0, 2, 4, 6, 8, 10, 12, 14].map(at => block.readUInt16BE(at).toString(16))
  return { address: canonical(words.join(':')), length }
}

/** An IPv6 address as RFC 5952 writes it, or the IPv4 address that it maps. */
function canonical(address: string): string {
  const short = new URL(`http://[${address}]`).hostname.slice(1, -1)
  const [, high, low] = /^::ffff:(\w+):(\w+)$/.exec(short) ?? []
  if (high === undefined || low === undefined) return short
  return Buffer.from(high.padStart(4, '0') + low.padStart(4, '0'), 'hex').join('.')
}
