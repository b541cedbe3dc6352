import superagent from 'superagent'
import { byName, refuseLookup } from './support/clients.js'
import { failure, sample } from './support/observe.js'
import { serveOrigin, serveTls } from './support/servers.js'

export default sample({
  responseTimeout: async () =>
    failure(superagent(`${await serveOrigin()}/silent`).timeout({ response: 50 })),
  deadline: async () => failure(superagent(`${await serveOrigin()}/stalled`).timeout(50)),
  maxResponseSize: async () =>
    failure(
      superagent(`${await serveOrigin()}/large`)
        .buffer(true)
        .maxResponseSize(1000),
    ),
  lookupGuard: async () => failure(superagent(byName(await serveOrigin())).lookup(refuseLookup)),
  unknownCa: async ({ tls }) => failure(superagent(await serveTls(tls.server))),
  async clientCertificate({ tls }) {
    const url = await serveTls({ ...tls.server, ca: tls.ca, requestCert: true })
    const { status } = await superagent(url).ca(tls.ca).cert(tls.client.cert).key(tls.client.key)
    return status
  },
  async attachment() {
    const request = superagent.post(await serveOrigin()).attach('file', Buffer.from('abc'), 'ä.txt')
    return /filename=".*"/.exec((await request).body.body)[0]
  },
})
