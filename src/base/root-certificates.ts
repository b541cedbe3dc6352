/** The root CAs that TLS clients trust. By default Bun trusts only its built-in list. */

let loaded: Promise<readonly string[]> | undefined

/**
 * Returns the system's CAs (see `SSL_CERT_FILE` and `SSL_CERT_DIR`), Bun's built-in ones and those
 * of `NODE_EXTRA_CA_CERTS`. They are read once.
 */
export function rootCertificates(): Promise<readonly string[]> {
  loaded ??= read()
  return loaded
}

async function read(): Promise<readonly string[]> {
  // Imported lazily to keep startup fast.
  const { getCACertificates } = await import('node:tls')
  return [...new Set([...getCACertificates('default'), ...getCACertificates('system')])]
}
