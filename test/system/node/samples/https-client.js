import { X509Certificate } from 'node:crypto'
import https from 'node:https'
import { send } from './support/clients.js'
import { defer, failure, refusal, sample } from './support/observe.js'
import { serveTls } from './support/servers.js'

const refuseIdentity = () => Object.assign(new Error('another key'), { code: 'EPINNED' })

export default sample({
  unknownCa: async ({ tls }) => failure(send(await serveTls(tls.server))),
  selfSigned: async ({ tls }) => failure(send(await serveTls(tls.stranger), { ca: tls.ca })),
  expired: async ({ tls }) => failure(send(await serveTls(tls.expired), { ca: tls.ca })),
  wrongName: async ({ tls }) => failure(send(await serveTls(tls.otherName), { ca: tls.ca })),
  clientCertificateAsServer: async ({ tls }) =>
    failure(send(await serveTls(tls.client), { ca: tls.ca, checkServerIdentity() {} })),
  revoked: async ({ tls }) =>
    failure(send(await serveTls(tls.server), { ca: tls.ca, crl: tls.crl })),
  async servername({ tls }) {
    const url = await serveTls(tls.otherName)
    return (await send(url, { ca: tls.ca, servername: 'other.test' })).text
  },
  async pinningSendsNothing({ tls }) {
    let requests = 0
    const url = await serveTls(tls.server, (_, response) => response.end(`${++requests}`))
    return [await failure(send(url, { ca: tls.ca, checkServerIdentity: refuseIdentity })), requests]
  },
  async pinnedFingerprint({ tls }) {
    let seen
    const checkServerIdentity = (_, certificate) => {
      seen = certificate
    }
    await send(await serveTls(tls.server), { ca: tls.ca, checkServerIdentity })
    const { fingerprint256 } = new X509Certificate(tls.server.cert)
    return [
      seen.fingerprint256 === fingerprint256,
      seen.pubkey.length,
      seen.issuerCertificate?.subject,
    ]
  },
  async minVersion({ tls }) {
    const url = await serveTls({ ...tls.server, maxVersion: 'TLSv1.2' })
    return refusal(send(url, { ca: tls.ca, minVersion: 'TLSv1.3' }))
  },
  async laxConnectionIsNotReused({ tls }) {
    const url = await serveTls(tls.server)
    const agent = new https.Agent({ keepAlive: true })
    await send(url, { agent, rejectUnauthorized: false })
    return failure(send(url, { agent }))
  },
  async pfx({ tls }) {
    const url = await serveTls({ ...tls.server, ca: tls.ca, requestCert: true })
    const pfx = Buffer.from(tls.clientPfx, 'base64')
    return (await send(url, { ca: tls.ca, pfx, passphrase: 'secret' })).text
  },
  async globalAgentCa({ tls }) {
    https.globalAgent.options.ca = tls.ca
    defer(() => delete https.globalAgent.options.ca)
    return (await send(await serveTls(tls.server), { agent: undefined })).text
  },
})
