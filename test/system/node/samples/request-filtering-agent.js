import axios from 'axios'
import got from 'got'
import fetch from 'node-fetch'
import { useAgent } from 'request-filtering-agent'
import { byName, send } from './support/clients.js'
import { failure, sample } from './support/observe.js'
import { host, serveOrigin, serveTls } from './support/servers.js'

const isFiltered = error => /is not allowed/.test(error.message) || { unexpected: error.message }
const sendFiltered = (url, options) => send(url, { ...options, agent: useAgent(url) })

export default sample({
  address: async () => failure(sendFiltered(await serveOrigin()), isFiltered),
  name: async () => failure(sendFiltered(byName(await serveOrigin())), isFiltered),
  https: async ({ tls }) =>
    failure(sendFiltered(byName(await serveTls(tls.server)), { ca: tls.ca }), isFiltered),
  async axios() {
    const url = byName(await serveOrigin())
    return failure(axios(url, { httpAgent: useAgent(url) }), isFiltered)
  },
  async got() {
    const url = byName(await serveOrigin())
    return failure(got(url, { agent: { http: useAgent(url) } }), isFiltered)
  },
  async nodeFetch() {
    const url = byName(await serveOrigin())
    return failure(fetch(url, { agent: useAgent(url) }), isFiltered)
  },
  async allowed() {
    const url = await serveOrigin()
    return (await send(url, { agent: useAgent(url, { allowIPAddressList: [host] }) })).status
  },
})
