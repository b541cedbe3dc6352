import { Agent, interceptors, MockAgent, Pool, ProxyAgent, request } from 'undici'
import { byName, refuseLookup } from './support/clients.js'
import { defer, failure, sample } from './support/observe.js'
import { serve, serveOrigin, serveProxy, serveTls, serveTruncated } from './support/servers.js'

async function read(url, dispatcher) {
  defer(() => dispatcher.destroy())
  return (await request(url, { dispatcher })).body.text()
}

export default sample({
  headersTimeout: async () =>
    failure(read(`${await serveOrigin()}/silent`, new Agent({ headersTimeout: 50 }))),
  bodyTimeout: async () =>
    failure(read(`${await serveOrigin()}/stalled`, new Agent({ bodyTimeout: 50 }))),
  maxResponseSize: async () =>
    failure(read(`${await serveOrigin()}/large`, new Agent({ maxResponseSize: 1000 }))),
  lookupGuard: async () =>
    failure(read(byName(await serveOrigin()), new Agent({ connect: { lookup: refuseLookup } }))),
  truncated: async () => failure(read(await serveTruncated(), new Agent())),
  async tunnel({ tls }) {
    const { url: uri, requests } = await serveProxy()
    const agent = new ProxyAgent({ uri, token: 'Bearer abc', requestTls: { ca: tls.ca } })
    return [await read(byName(await serveTls(tls.server)), agent), requests]
  },
  async poolSize() {
    const ports = new Set()
    const url = await serve(({ socket }, response) => response.end(`${ports.add(socket).size}`))
    const pool = new Pool(url, { connections: 1 })
    return Promise.all([read(url, pool), read(url, pool), read(url, pool)])
  },
  async redirectInterceptor() {
    const agent = new Agent().compose(interceptors.redirect({ maxRedirections: 1 }))
    return JSON.parse(await read(`${await serveOrigin()}/redirect?to=/new`, agent)).url
  },
  async mockWithoutNetwork() {
    const dispatcher = new MockAgent()
    dispatcher.disableNetConnect()
    return failure(request(await serveOrigin(), { dispatcher }))
  },
})
