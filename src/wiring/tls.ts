/** Gives the TLS listener its certificates, and keeps them current. */

import { issueNode, makeAuthority, makeKeyPair } from '../cluster/join/certificates.ts'
import { tlsName } from '../cluster/link/identity.ts'
import type { Config } from '../config.ts'
import type { TlsConfig } from '../config-tls.ts'
import { StartError } from '../errors.ts'
import type { HttpRequest } from '../http/server/request.ts'
import type { ServerOptions } from '../http/server/server.ts'
import { TlsTerminator } from '../http/server/tls.ts'
import { CertificateFile } from '../tls/files.ts'
import { removeLocalTrust, writeLocalTrust } from '../tls/local-trust.ts'
import { redirectToHttps } from '../tls/redirect.ts'
import { NodeCertificates } from './certificates.ts'
import type { Listener, ListenerParts, OpenPort } from './listener.ts'

const refreshMs = 1000
const challengeUrl = /^http:\/\/[^/]+\/\.well-known\/acme-challenge\/([\w-]+)$/

export async function openTls(
  config: Config,
  tls: TlsConfig,
  options: ServerOptions,
  { open, cluster, metrics, log }: ListenerParts & { readonly open: OpenPort },
): Promise<Listener> {
  const files = await Promise.all(tls.files.map(paths => CertificateFile.open(paths, log)))
  const local = await makeLocalCertificate()
  const certificates = new NodeCertificates(tls, files, cluster)
  const current = () => [...certificates.served(), local]
  let served = current()
  const terminator = new TlsTerminator(served, tls.hasHttp2)
  const listener = await open({ ...options, tls: terminator })
  const port = URL.parse(config.publicUrl)?.port ?? String(listener.port)
  const handle = (request: HttpRequest) => {
    const token = tls.acme && challengeUrl.exec(request.url)?.[1]
    return token ? certificates.answerChallenge(token) : redirectToHttps(request, port)
  }
  const plain = await openRedirect(tls, open, { ...options, handle }).catch(cause =>
    listener.stop(true).then(() => Promise.reject(cause)),
  )
  writeLocalTrust(config.dataDir, { url: listener.url, serverName: tlsName, ca: local.ca })
  const issuer = certificates.startIssuer(log)
  metrics.add({
    name: 'fnd_tls_expiry_timestamp_seconds',
    type: 'gauge',
    help: 'When the first certificate expires; 0 while one is not issued',
    samples: () => [
      { value: Math.min(...certificates.list().map(one => one.notAfterMs ?? 0)) / 1000 },
    ],
  })
  const timer = setTimeout(async () => {
    await Promise.all(files.map(file => file.refresh()))
    try {
      const next = current()
      if (next.some((one, at) => one !== served[at])) terminator.use(next)
      served = next
    } catch (err) {
      log.error({ err }, 'cannot put new certificates to use; trying again')
    }
    timer.refresh()
  }, refreshMs)
  return {
    ...listener,
    certificates,
    stop: async isForced => {
      clearTimeout(timer)
      issuer?.stop()
      removeLocalTrust(config.dataDir)
      await Promise.all([listener.stop(isForced), plain?.stop(true)])
    },
  }
}

async function openRedirect(tls: TlsConfig, open: OpenPort, options: ServerOptions) {
  if (tls.redirectListen === undefined) return undefined
  const { host: hostname, port } = tls.redirectListen
  return await open({ ...options, hostname, port, idleMs: 10_000 }).catch(cause => {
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
