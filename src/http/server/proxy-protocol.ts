/**
 * The PROXY protocol, versions 1 and 2 (haproxy.org, proxy-protocol.txt): a proxy begins each
 * connection with the address that it was called from. Pure.
 */

export type ProxyHeader =
  /** `address` is undefined when the proxy speaks for itself. */
  { readonly address: string | undefined; readonly length: number } | 'more' | 'bad'

const signature = Buffer.from('\r\n\r\n\0\r\nQUIT\n', 'latin1')
const textBytesMax = 107
/** Signature, version and command, family, length. */
const binaryBytesMin = 16

export function parseProxyHeader(bytes: Buffer): ProxyHeader {
  const known = Math.min(bytes.length, signature.length)
  if (bytes.compare(signature, 0, known, 0, known) === 0) return parseBinary(bytes)
  return parseText(bytes.toString('latin1', 0, textBytesMax))
}

function parseText(text: string): ProxyHeader {
  const end = text.indexOf('\r\n')
  if (end === -1) {
    return text.length < textBytesMax && 'PROXY '.startsWith(text.slice(0, 6)) ? 'more' : 'bad'
  }
  const [word, family, from] = text.slice(0, end).split(' ')
  if (word !== 'PROXY') return 'bad'
  const length = end + 2
  if (family === 'UNKNOWN') return { address: undefined, length }
  const isAddress = from !== undefined && /^[\da-fA-F.:]+$/.test(from)
  return isAddress && /^TCP[46]$/.test(family ?? '') ? { address: from, length } : 'bad'
}

function parseBinary(bytes: Buffer): ProxyHeader {
  if (bytes.length < binaryBytesMin) return 'more'
  const [command = 0, family = 0] = bytes.subarray(signature.length)
  const length = binaryBytesMin + bytes.readUInt16BE(binaryBytesMin - 2)
  if (command >> 4 !== 2) return 'bad'
  if (bytes.length < length) return 'more'
  const from = bytes.subarray(binaryBytesMin, length)
  const isLocal = (command & 15) === 0
  if (isLocal) return { address: undefined, length }
  // The upper half is the kind of address: IPv4, IPv6.
  if (family >> 4 === 1 && from.length >= 12) {
    return { address: [...from.subarray(0, 4)].join('.'), length }
  }
  if (family >> 4 !== 2 || from.length < 36) return { address: undefined, length }
  const words = [0, 2, 4, 6, 8, 10, 12, 14].map(at => from.readUInt16BE(at).toString(16))
  return { address: words.join(':'), length }
}
