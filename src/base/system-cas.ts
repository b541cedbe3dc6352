/** The root CAs of every outgoing TLS connection. By default Bun trusts only its built-in list. */

let installed: Promise<void> | undefined

/**
 * Adds the system's CAs (see `SSL_CERT_FILE` and `SSL_CERT_DIR`) to Bun's built-in ones and those
 * of `NODE_EXTRA_CA_CERTS`, for all later connections that name none. They are read once.
 */
export function trustSystemCas(): Promise<void> {
  installed ??= install()
  return installed
}

async function install(): Promise<void> {
  // Imported lazily to keep startup fast.
  const { getCACertificates, setDefaultCACertificates } = await import('node:tls')
  const all = new Set([...getCACertificates('default'), ...getCACertificates('system')])
  setDefaultCACertificates([...all])
}
