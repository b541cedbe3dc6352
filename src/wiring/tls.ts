/** Gives the TLS listener its certificates, and keeps them current. */
import { issueNode, makeAuthority, makeKeyPair } from '../cluster/join/certificates.ts'
import { tlsName } from '../cluster/link/identity.ts'
import type { Config } from '../config.ts'
import type { TlsConfig } from '../config-tls.ts'
import { StartError } from '../errors.ts'
import type { ServerOptions } from '../http/server.ts'
import { TlsServer } from '../http/tls-server.ts'
import type { Logger } from '../log.ts'
import { CertificateFile } from '../tls/files.ts'
import { removeLocalTrust, writeLocalTrust } from '../tls/local-trust.ts'
import { redirectToHttps } from '../tls/redirect.ts'
import type { Listener, OpenPort } from './listener.ts'

const refreshMs = 1000

export async function openTls(
  config: Config,
  tls: TlsConfig,
  options: ServerOptions,
  { open, log }: { readonly open: OpenPort; readonly log: Logger },
): Promise<Listener> {
  const files = await Promise.all(tls.files.map(paths => CertificateFile.open(paths, log)))
  const local = await makeLocalCertificate()
  const current = () => [...files.map(file => file.certificate), local]
  let served = current()
  let server: TlsServer
  const listener = await open(options, async inner => {
    server = new TlsServer(inner, served, tls.hasHttp2)
    return server
  })
  const port = URL.parse(config.publicUrl)?.port ?? String(listener.port)
  const plain = await openRedirect(tls, open, request => redirectToHttps(request, port)).catch(
    cause => listener.stop(true).then(() => Promise.reject(cause)),
  )
  writeLocalTrust(config.dataDir, { url: listener.url, serverName: tlsName, ca: local.ca })
  const timer = setTimeout(async () => {
    await Promise.all(files.map(file => file.refresh()))
    const next = current()
    try {
      if (next.some((one, at) => one !== served[at])) server.use(next)
      served = next
    } catch (err) {
      log.error({ err }, 'cannot put new certificates to use; trying again')
    }
    timer.refresh()
  }, refreshMs)
  return {
    ...listener,
    stop: async isForced => {
      clearTimeout(timer)
      removeLocalTrust(config.dataDir)
      await Promise.all([listener.stop(isForced), plain?.stop(true)])
    },
  }
}

async function openRedirect(tls: TlsConfig, open: OpenPort, fetch: ServerOptions['fetch']) {
  if (tls.redirectListen === undefined) return undefined
  const { host: hostname, port } = tls.redirectListen
  return await open({ hostname, port, idleTimeout: 10, fetch }).catch(cause => {
    if (cause.code !== 'EADDRINUSE') throw cause
    throw new StartError(`--redirect-listen: port ${port} is in use`, { cause })
  })
}

/** Signed by a throwaway authority that only the command line on this machine trusts. */
async function makeLocalCertificate() {
  const [clusterId, nowMs, lifeMs] = ['local', Date.now(), 20 * 365 * 86_400_000]
  const authority = await makeAuthority(clusterId, nowMs)
  const { publicKey, privateKey: key } = makeKeyPair()
  const cert = await issueNode(authority, { clusterId, nodeId: 1, publicKey, nowMs, lifeMs })
  return { cert, key, names: [tlsName], ca: authority.certificate }
}
