/** TLS on the listener. */
import { resolve } from 'node:path'
import type { Place } from './config-cluster.ts'
import type { Reader } from './config-reader.ts'

export interface TlsConfig {
  readonly files: readonly CertificatePaths[]
  readonly hasHttp2: boolean
  /** Where plain HTTP is redirected to HTTPS. */
  readonly redirectListen: Place | undefined
}

export interface CertificatePaths {
  readonly cert: string
  readonly key: string
}

export interface TlsFlags {
  readonly tlsCert?: string
  readonly tlsKey?: string
  readonly redirectListen?: string
}

/** Undefined when the listener speaks plain HTTP. */
export function readTls(
  read: Reader,
  flags: TlsFlags,
  parseListen: (text: string) => Place | undefined,
): TlsConfig | undefined {
  const files = readFiles(read, flags)
  const hasHttp2 = !read.flag(['FND_NO_HTTP2'])
  const redirect = flags.redirectListen ?? read.text(['FND_REDIRECT_LISTEN'], '')
  const redirectListen = parseListen(redirect)
  if (redirect !== '' && redirectListen === undefined) {
    read.faults.push(`--redirect-listen: "${redirect}" is not host:port, for example :80`)
  }
  if (files.length > 0) return { files, hasHttp2, redirectListen }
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
