import https from 'node:https'
import { createSecureContext } from 'node:tls'
import { send } from './support/clients.js'
import { refusal, sample } from './support/observe.js'
import { host, listen, serveTls } from './support/servers.js'

const mutual = tls => ({ ...tls.server, ca: tls.ca, requestCert: true })

function describePeer({ socket }, response) {
  const name = socket.getPeerCertificate().subject?.CN
  response.end(`${socket.authorized} ${socket.authorizationError} ${name}`)
}

export default sample({
  missingCertificate: async ({ tls }) => refusal(send(await serveTls(mutual(tls)), { ca: tls.ca })),
  foreignCertificate: async ({ tls }) =>
    refusal(send(await serveTls(mutual(tls)), { ca: tls.ca, ...tls.stranger })),
  async revokedCertificate({ tls }) {
    const url = await serveTls({ ...mutual(tls), crl: tls.crl })
    return refusal(send(url, { ca: tls.ca, ...tls.client }))
  },
  async optionalCertificate({ tls }) {
    const url = await serveTls({ ...mutual(tls), rejectUnauthorized: false }, describePeer)
    const ask = async identity => (await send(url, { ca: tls.ca, ...identity })).text
    return [await ask(tls.client), await ask(tls.stranger), (await ask({})).split(' ')[0]]
  },
  async minVersion({ tls }) {
    const url = await serveTls({ ...tls.server, minVersion: 'TLSv1.3' })
    return refusal(send(url, { ca: tls.ca, maxVersion: 'TLSv1.2' }))
  },
  async ciphers({ tls }) {
    const url = await serveTls({ ...tls.server, ciphers: 'ECDHE-ECDSA-AES256-GCM-SHA384' })
    const ciphers = 'ECDHE-ECDSA-AES128-GCM-SHA256'
    return refusal(send(url, { ca: tls.ca, maxVersion: 'TLSv1.2', ciphers }))
  },
  async sniCallback({ tls }) {
    const SNICallback = (_, callback) => callback(null, createSecureContext(tls.otherName))
    const url = await serveTls({ ...tls.server, SNICallback })
    return (await send(url, { ca: tls.ca, servername: 'other.test' })).text
  },
  async renewedCertificate({ tls }) {
    const server = https.createServer(tls.expired, (_, response) => response.end('renewed'))
    const port = await listen(server)
    server.setSecureContext(tls.server)
    return (await send(`https://${host}:${port}`, { ca: tls.ca })).text
  },
})
