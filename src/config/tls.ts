/** TLS settings of the HTTP listener: certificate files and ACME. */

import { isIP } from 'node:net'
import { resolve } from 'node:path'
import { domainToASCII } from 'node:url'
import { type Address, parseListen } from '../base/parse/address.ts'
import { withLineFeeds } from '../base/text.ts'
import type { Reader } from './reader.ts'
import type { VariableName } from './variables.ts'

export interface TlsConfig {
  readonly files: readonly CertificatePaths[]
  readonly acme: AcmeConfig | undefined
  readonly hasHttp2: boolean
  /** The address that redirects plain HTTP to HTTPS and serves ACME challenges. */
  readonly redirectListen: Address | undefined
}

export interface CertificatePaths {
  readonly cert: string
  readonly key: string
}

export interface AcmeConfig {
  readonly names: readonly string[]
  readonly directory: string
  readonly email: string
  /** PEM of the CAs to trust for the directory instead of the system's, or `''`. */
  readonly ca: string
  /** The only DNS server to ask for the records of names, or `''`. */
  readonly resolver: string
  /** External account binding (RFC 8555 §7.3.4). */
  readonly binding: { readonly kid: string; readonly hmacKey: string } | undefined
}

export interface TlsFlags {
  readonly acme?: string
  readonly tlsCert?: string
  readonly tlsKey?: string
  readonly redirectListen?: string
}

/** Returns undefined if the listener serves plain HTTP. */
export function readTls(
  read: Reader,
  flags: TlsFlags,
  { acme, host }: { readonly acme: AcmeConfig | undefined; readonly host: string },
): TlsConfig | undefined {
  const files = readFiles(read, flags)
  const hasHttp2 = !read.flag('FND_NO_HTTP2')
  const redirect = flags.redirectListen ?? read.text('FND_REDIRECT_LISTEN')
  const redirectListen = parseListen(redirect)
  if (redirect !== '' && redirectListen === undefined) {
    read.errors.push(`--redirect-listen: "${redirect}" is not host:port, for example :80`)
  }
  if (acme !== undefined) {
    return { files, acme, hasHttp2, redirectListen: redirectListen ?? { host, port: 80 } }
  }
  if (files.length > 0) return { files, acme, hasHttp2, redirectListen }
  if (redirect !== '') read.errors.push('--redirect-listen: requires --acme or --tls-cert')
  return undefined
}

function readFiles(read: Reader, flags: TlsFlags): CertificatePaths[] {
  const certs = read.list('FND_TLS_CERT_FILE', flags.tlsCert)
  const keys = read.list('FND_TLS_KEY_FILE', flags.tlsKey)
  if (keys.length > 0 && keys.length !== certs.length) {
    read.errors.push('--tls-key: needs one file for each file of --tls-cert, in the same order')
  }
  return certs.map((cert, at) => ({ cert: resolve(cert), key: resolve(keys[at] ?? cert) }))
}

export function readAcme(read: Reader, flags: TlsFlags): AcmeConfig | undefined {
  const names = read.list('FND_ACME', flags.acme).map(text => {
    const name = /[/?#\\]/.test(text) ? '' : domainToASCII(text)
    if (!/^([a-z\d-]{1,63}\.)+[a-z][a-z\d-]*$/.test(name)) {
      read.errors.push(`FND_ACME: "${text}" is not a single host name such as fn.example.com`)
    }
    return name
  })
  if (names.length === 0) return undefined
  const directory = read.text('FND_ACME_DIRECTORY')
  if (URL.parse(directory)?.protocol !== 'https:') {
    read.errors.push(`FND_ACME_DIRECTORY: "${directory}" is not an https:// URL`)
  }
  const email = read.text('FND_ACME_EMAIL')
  if (!/^(\S+@\S+)?$/.test(email)) read.errors.push(`FND_ACME_EMAIL: "${email}" is not an address`)
  const account = read.text('FND_ACME_EAB')
  const [, kid, hmacKey = ''] = /^(.+):([\w+/=-]+)$/.exec(account) ?? []
  if (account !== '' && kid === undefined)
    read.errors.push('FND_ACME_EAB: must be <key id>:<HMAC key>')
  const binding = kid === undefined ? undefined : { kid, hmacKey }
  const ca = readCaCertificates(read, 'FND_ACME_CA')
  return { names, directory, email, binding, ca, resolver: readResolver(read) }
}

function readResolver(read: Reader): string {
  const text = read.text('FND_ACME_RESOLVER')
  const address = /^[\d[].*:[1-9]\d*$/.test(text) ? parseListen(text) : undefined
  if (text !== '' && isIP(text) === 0 && isIP(address?.host ?? '') === 0) {
    read.errors.push(`FND_ACME_RESOLVER: "${text}" is not an IP address with an optional port`)
  }
  return text
}

/** Reads CA certificates as PEM; `''` if the variable is not set. */
export function readCaCertificates(read: Reader, name: VariableName): string {
  const pem = read.text(name)
  if (pem !== '' && !pem.includes('-----BEGIN CERTIFICATE-----')) {
    read.errors.push(`${name}: holds no certificate in PEM format; ${name}_FILE takes a path`)
  }
  return withLineFeeds(pem)
}
