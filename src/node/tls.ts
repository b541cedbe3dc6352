/** Gives the TLS listener its certificates, and keeps them current. */

import { ignoreOperational, StartError } from '../base/errors.ts'
import { contain, contained } from '../base/faults.ts'
import type { Logger } from '../base/log.ts'
import * as is from '../base/shape.ts'
import { createCa, issueNodeCertificate, makeKeyPair } from '../cluster/join/certificates.ts'
import { inHead, nothing } from '../cluster/link/formats.ts'
import { tlsName } from '../cluster/link/identity.ts'
import { PeerMethod } from '../cluster/link/peer-method.ts'
import type { Config } from '../config/config.ts'
import type { TlsConfig } from '../config/tls.ts'
import type { HttpRequest } from '../http/server/request.ts'
import type { Handler } from '../http/server/response.ts'
import type { Listener, ServerOptions } from '../http/server/server.ts'
import { TlsTerminator } from '../http/server/tls.ts'
import { proposeSealed } from '../keys/reseal.ts'
import type { Metrics } from '../metrics/metrics.ts'
import type { Command } from '../store/state/commands.ts'
import type { AcmeIssuer } from '../tls/acme-issuer.ts'
import { CertificateFile } from '../tls/files.ts'
import { certificateProblems } from '../tls/health.ts'
import { removeLocalTrust, writeLocalTrust } from '../tls/local-trust.ts'
import { NodeCertificates, type SignSender } from '../tls/node-certificates.ts'
import { redirectToHttps } from '../tls/redirect.ts'
import type { ClusterNode } from './cluster/cluster.ts'
import { writeUnlessFull } from './full-disk.ts'
import type { OpenPort } from './port.ts'

const refreshMs = 1000
const challengeUrl = /^https?:\/\/[^/]+\/\.well-known\/acme-challenge\/([\w-]+)$/

const unit = { operation: 'certificates' }
const retryMethod = new PeerMethod('certificate.retry', {
  request: inHead(is.object({ name: is.text, sign: is.literal('visit', 'deploy', 'dns') })),
  response: nothing(),
})

interface TlsDeps {
  readonly config: Config
  readonly tls: TlsConfig
  readonly cluster: ClusterNode
  readonly metrics: Metrics
  readonly log: Logger
}

export interface NodeTls {
  readonly certificates: NodeCertificates
  readonly terminator: TlsTerminator
  /** Rereads the certificate files now. */
  reload(): Promise<void>
  /** Opens the TLS port and the one that redirects to it, and starts renewing certificates. */
  listen(options: ServerOptions, open: OpenPort): Promise<Listener>
}

export async function openTls({ config, tls, cluster, metrics, log }: TlsDeps): Promise<NodeTls> {
  const files = await Promise.all(tls.files.map(paths => CertificateFile.open(paths, log)))
  const local = await makeLocalCertificate()
  let issuer: AcmeIssuer | undefined
  const sendSign = toLeader(cluster, (name, sign) => issuer?.noteSign(name, sign))
  const certificates = new NodeCertificates(tls, files, cluster, sendSign)
  const current = () => [...certificates.served(), local]
  let served = current()
  const terminator = new TlsTerminator(served, tls.hasHttp2)
  if (tls.acme) terminator.onServerName = contained(unit, name => certificates.noteVisit(name))

  const reload = async (): Promise<void> => {
    await Promise.all(files.map(file => file.refresh()))
    try {
      const next = current()
      if (next.some((one, at) => one !== served[at])) terminator.use(next)
      served = next
    } catch (err) {
      log.error({ err }, 'failed to load new TLS certificates; retrying')
    }
  }

  const listen: NodeTls['listen'] = async (options, open) => {
    await reload()
    const secureHandle = tls.acme ? withChallenges(certificates, options.handle) : options.handle
    const listener = await open('main', { ...options, handle: secureHandle, tls: terminator })
    const port = URL.parse(config.publicUrl)?.port ?? String(listener.port)
    const handle = (request: HttpRequest) => {
      const token = tls.acme && challengeUrl.exec(request.url)?.[1]
      return token ? certificates.respondToChallenge(token) : redirectToHttps(request, port)
    }
    const plain = await openRedirect(tls, open, { ...options, handle }).catch(cause =>
      listener.stop(true).then(() => Promise.reject(cause)),
    )
    const trust = { url: listener.url, serverName: tlsName, ca: local.ca }
    writeUnlessFull(log, 'the local certificate', () => writeLocalTrust(config.dataDir, trust))
    const { store, secrets } = cluster
    const propose = async (command: Command) => (await store.state.proposeLocally(command)).outcome
    issuer = certificates.startIssuer(log, command => proposeSealed(secrets, command, propose))
    watchCertificates(certificates, cluster, metrics)
    // A deploy reports a certificate as soon as it is stored, so it must be served by then.
    store.onTable('certificates', () => contain(unit, reload))
    const timer = setTimeout(() => reload().then(() => timer.refresh()), refreshMs)
    return {
      ...listener,
      stop: async isForced => {
        clearTimeout(timer)
        issuer?.stop()
        removeLocalTrust(config.dataDir)
        await Promise.all([listener.stop(isForced), plain?.stop(isForced)])
      },
    }
  }
  return { certificates, terminator, reload, listen }
}

/** A sign that is lost, as with a leader of an older release, leaves the retry at its time. */
function toLeader({ store, peers, handlers }: ClusterNode, receive: SignSender): SignSender {
  handlers.register({ calls: retryMethod.serve(({ name, sign }) => receive(name, sign)) })
  return (name, sign) => {
    const { lead } = store.member
    if (lead === store.identity.nodeId) receive(name, sign)
    else if (lead)
      contain(unit, () => retryMethod.call(peers, lead, { name, sign }).catch(ignoreOperational))
  }
}

/**
 * Validation follows redirects, so behind a proxy that redirects port 80 a challenge arrives over
 * TLS. Requests with other tokens are passed to the functions.
 */
function withChallenges(certificates: NodeCertificates, handle: Handler): Handler {
  return request => {
    const token = challengeUrl.exec(request.url)?.[1]
    if (token === undefined) return handle(request)
    return certificates
      .respondToChallenge(token)
      .then(response => (response.ok ? response : handle(request)))
  }
}

function watchCertificates(
  certificates: NodeCertificates,
  cluster: ClusterNode,
  metrics: Metrics,
): void {
  cluster.problems.add(() =>
    certificates.list().flatMap(one => certificateProblems(one, Date.now())),
  )
  metrics.add({
    name: 'fnd_tls_expiry_timestamp_seconds',
    samples: () => [
      { value: Math.min(...certificates.list().map(one => one.notAfterMs ?? 0)) / 1000 },
    ],
  })
  metrics.add({
    name: 'fnd_tls_certificate_expiry_timestamp_seconds',
    samples: () =>
      certificates.list().map(({ names, source, path = '', notAfterMs = 0 }) => ({
        labels: { name: names[0] ?? '', source, file: path },
        value: notAfterMs / 1000,
      })),
  })
}

async function openRedirect(tls: TlsConfig, open: OpenPort, options: ServerOptions) {
  if (tls.redirectListen === undefined) return undefined
  const { host: hostname, port } = tls.redirectListen
  return await open('redirect', { ...options, hostname, port, idleMs: 10_000 }).catch(cause => {
    if (cause.code !== 'EADDRINUSE') throw cause
    throw new StartError(`--redirect-listen: port ${port} is in use; free it or choose another`, {
      cause,
    })
  })
}

/** Signed by a throwaway CA that only the command line on this machine trusts. */
async function makeLocalCertificate() {
  const [clusterId, nowMs, lifeMs] = ['local', Date.now(), 20 * 365 * 86_400_000]
  const ca = await createCa(clusterId, nowMs)
  const { publicKey, privateKey: key } = makeKeyPair()
  const cert = await issueNodeCertificate(ca, {
    clusterId,
    nodeId: 1,
    publicKey,
    nowMs,
    lifetimeMs: lifeMs,
  })
  return { cert, key, names: [tlsName], ca: ca.certificate }
}
