import { Agent, getGlobalDispatcher, ProxyAgent, setGlobalDispatcher } from 'undici'
import { byName, refuseLookup } from './support/clients.js'
import { defer, failure, sample } from './support/observe.js'
import { serveOrigin, serveProxy, serveTls } from './support/servers.js'

const read = async (url, options) => (await fetch(url, options)).text()

export default sample({
  async lookupGuard() {
    const dispatcher = new Agent({ connect: { lookup: refuseLookup } })
    return failure(read(byName(await serveOrigin()), { dispatcher }))
  },
  async headersTimeout() {
    const dispatcher = new Agent({ headersTimeout: 50 })
    return failure(read(`${await serveOrigin()}/silent`, { dispatcher }))
  },
  async clientCertificate({ tls }) {
    const url = await serveTls({ ...tls.server, ca: tls.ca, requestCert: true })
    return read(url, { dispatcher: new Agent({ connect: { ...tls.client, ca: tls.ca } }) })
  },
  async formData() {
    const body = new FormData()
    body.set('file', new Blob(['content']), 'a.txt')
    const options = { method: 'POST', body, dispatcher: new Agent() }
    return JSON.parse(await read(await serveOrigin(), options)).body.includes('filename="a.txt"')
  },
  async globalProxy() {
    const { url, requests } = await serveProxy()
    const previous = getGlobalDispatcher()
    defer(() => setGlobalDispatcher(previous))
    setGlobalDispatcher(new ProxyAgent(url))
    await read(await serveOrigin())
    return requests
  },
})
