/** TLS on the listener. */
import { resolve } from 'node:path'
import { domainToASCII } from 'node:url'
import type { Place } from './config-cluster.ts'
import type { Reader } from './config-reader.ts'

export interface TlsConfig {
  readonly files: readonly CertificatePaths[]
  readonly acme: AcmeConfig | undefined
  readonly hasHttp2: boolean
  /** Where plain HTTP is redirected to HTTPS, and ACME challenges are answered. */
  readonly redirectListen: Place | undefined
}

export interface CertificatePaths {
  readonly cert: string
  readonly key: string
}

export interface AcmeConfig {
  readonly names: readonly string[]
  readonly directory: string
  readonly email: string
  /** PEM of the authorities to trust at the directory in place of the machine's, or `''`. */
  readonly ca: string
  /** External account binding (RFC 8555 §7.3.4). */
  readonly binding: { readonly kid: string; readonly hmacKey: string } | undefined
}

export interface TlsFlags {
  readonly acme?: string
  readonly tlsCert?: string
  readonly tlsKey?: string
  readonly redirectListen?: string
}

/** Undefined when the listener speaks plain HTTP. */
export function readTls(
  read: Reader,
  flags: TlsFlags,
  { acme, host }: { readonly acme: AcmeConfig | undefined; readonly host: string },
  parseListen: (text: string) => Place | undefined,
): TlsConfig | undefined {
  const files = readFiles(read, flags)
  const hasHttp2 = !read.flag(['FND_NO_HTTP2'])
  const redirect = flags.redirectListen ?? read.text(['FND_REDIRECT_LISTEN'], '')
  const redirectListen = parseListen(redirect)
  if (redirect !== '' && redirectListen === undefined) {
    read.faults.push(`--redirect-listen: "${redirect}" is not host:port, for example :80`)
  }
  if (acme !== undefined) {
    return { files, acme, hasHttp2, redirectListen: redirectListen ?? { host, port: 80 } }
  }
  if (files.length > 0) return { files, acme, hasHttp2, redirectListen }
  if (redirect !== '') read.faults.push('--redirect-listen: redirects to HTTPS, and TLS is off')
  return undefined
}

function readFiles(read: Reader, flags: TlsFlags): CertificatePaths[] {
  const certs = read.list(['FND_TLS_CERT_FILE'], flags.tlsCert)
  const keys = read.list(['FND_TLS_KEY_FILE'], flags.tlsKey)
  if (keys.length > 0 && keys.length !== certs.length) {
    read.faults.push('--tls-key: give one file for each file of --tls-cert, in the same order')
  }
  return certs.map((cert, at) => ({ cert: resolve(cert), key: resolve(keys[at] ?? cert) }))
}

const letsEncrypt = 'https://acme-v02.api.letsencrypt.org/directory'

export function readAcme(read: Reader, flags: TlsFlags): AcmeConfig | undefined {
  const names = read.list(['FND_ACME'], flags.acme).map(text => {
    const name = /[/?#\\]/.test(text) ? '' : domainToASCII(text)
    if (!/^([a-z\d-]{1,63}\.)+[a-z][a-z\d-]*$/.test(name)) {
      read.faults.push(`FND_ACME: "${text}" is not a single host name such as fn.example.com`)
    }
    return name
  })
  if (names.length === 0) return undefined
  const directory = read.text(['FND_ACME_DIRECTORY'], letsEncrypt)
  if (URL.parse(directory)?.protocol !== 'https:') {
    read.faults.push(`FND_ACME_DIRECTORY: "${directory}" is not an https:// URL`)
  }
  const email = read.text(['FND_ACME_EMAIL'], '')
  if (!/^(\S+@\S+)?$/.test(email)) read.faults.push(`FND_ACME_EMAIL: "${email}" is not an address`)
  const account = read.text(['FND_ACME_EAB'], '')
  const [, kid, hmacKey = ''] = /^(.+):([\w+/=-]+)$/.exec(account) ?? []
  if (account !== '' && kid === undefined)
    read.faults.push('FND_ACME_EAB: give <key id>:<HMAC key>')
  const binding = kid === undefined ? undefined : { kid, hmacKey }
  return { names, directory, email, binding, ca: readAuthorities(read, 'FND_ACME_CA') }
}

/** PEM, or `''`. */
export function readAuthorities(read: Reader, name: string): string {
  const pem = read.text([name], '')
  if (pem !== '' && !pem.includes('-----BEGIN CERTIFICATE-----')) {
    read.faults.push(`${name}: holds no certificate in PEM format; ${name}_FILE takes a path`)
  }
  return pem
}
