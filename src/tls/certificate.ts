/** A certificate with its key, checked before the listener gets it. */
import { createPrivateKey, X509Certificate } from 'node:crypto'
import { createSecureContext } from 'node:tls'

export interface Certificate {
  /** PEM: the server's certificate, then the intermediates. */
  readonly cert: string
  readonly key: string
  /** DNS names, wildcards included. */
  readonly names: readonly string[]
  readonly notBeforeMs: number
  readonly notAfterMs: number
}

/** Throws an error whose message says what is wrong with the pair. */
export function parseCertificate(cert: string, key: string): Certificate {
  const leaf = parseOrThrow('the certificate is not in PEM format', () => new X509Certificate(cert))
  const secret = parseOrThrow('there is no unencrypted private key in PEM format', () =>
    createPrivateKey(key),
  )
  if (!leaf.checkPrivateKey(secret)) throw new Error('the key does not match the certificate')
  parseOrThrow('the chain is damaged, or TLS does not support the type of its key', () =>
    createSecureContext({ cert, key }),
  )
  const names = (leaf.subjectAltName ?? '')
    .split(', ')
    .filter(entry => entry.startsWith('DNS:'))
    .map(entry => entry.slice('DNS:'.length).toLowerCase())
  const notBeforeMs = Date.parse(leaf.validFrom)
  return { cert, key, names, notBeforeMs, notAfterMs: Date.parse(leaf.validTo) }
}

function parseOrThrow<T>(message: string, parse: () => T): T {
  try {
    return parse()
  } catch (cause) {
    throw new Error(message, { cause })
  }
}
