import https from 'node:https'
import { HttpProxyAgent } from 'http-proxy-agent'
import fetch from 'node-fetch'
import { failure, sample } from './support/observe.js'
import { serveOrigin, serveProxy, serveTls, serveTruncated } from './support/servers.js'

const type = error => `${error.name} ${error.type}`
const read = async (url, options) => (await fetch(url, options)).text()

export default sample({
  size: async () => failure(read(`${await serveOrigin()}/large`, { size: 1000 }), type),
  follow: async () => failure(read(`${await serveOrigin()}/loop`, { follow: 2 }), type),
  abort: async () =>
    failure(read(`${await serveOrigin()}/silent`, { signal: AbortSignal.timeout(50) }), type),
  truncated: async () => failure(read(await serveTruncated())),
  proxy: async () =>
    read(await serveOrigin(), { agent: new HttpProxyAgent((await serveProxy()).url) }),
  customCa: async ({ tls }) =>
    read(await serveTls(tls.server), { agent: new https.Agent({ ca: tls.ca }) }),
})
