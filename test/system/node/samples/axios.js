import https from 'node:https'
import { gzipSync } from 'node:zlib'
import axios from 'axios'
import FormData from 'form-data'
import { byName, refuseLookup } from './support/clients.js'
import { failure, sample } from './support/observe.js'
import {
  closedPort,
  host,
  serve,
  serveOrigin,
  serveProxy,
  serveTls,
  serveTruncated,
} from './support/servers.js'

const code = error => error.code

export default sample({
  timeout: async () => failure(axios(`${await serveOrigin()}/silent`, { timeout: 50 }), code),
  abort: async () =>
    failure(axios(`${await serveOrigin()}/stalled`, { signal: AbortSignal.timeout(50) }), code),
  maxContentLength: async () =>
    failure(axios(`${await serveOrigin()}/large`, { maxContentLength: 1000 }), code),
  async maxContentLengthAfterGzip() {
    const url = await serve((_, response) => {
      response.setHeader('content-encoding', 'gzip').end(gzipSync(Buffer.alloc(2 ** 20)))
    })
    return failure(axios(url, { maxContentLength: 10_000 }), code)
  },
  maxBodyLength: async () =>
    failure(axios.post(await serveOrigin(), 'x'.repeat(2000), { maxBodyLength: 1000 }), code),
  redirectLoop: async () => failure(axios(`${await serveOrigin()}/loop`), code),
  reset: async () => failure(axios(`${await serveOrigin()}/reset`), code),
  truncated: async () => failure(axios(await serveTruncated()), code),
  refused: async () => failure(axios(`http://${host}:${await closedPort()}`), code),
  lookupGuard: async () =>
    failure(axios(byName(await serveOrigin()), { lookup: refuseLookup }), code),
  async proxy() {
    const { port, requests } = await serveProxy()
    const auth = { username: 'ann', password: 'secret' }
    await axios(await serveOrigin(), { proxy: { protocol: 'http', host, port, auth } })
    return requests
  },
  async customCa({ tls }) {
    const httpsAgent = new https.Agent({ ca: tls.ca })
    return (await axios(await serveTls(tls.server), { httpsAgent })).data
  },
  async formData() {
    const form = new FormData()
    form.append('file', Buffer.from('content'), 'a.txt')
    const { data } = await axios.post(await serveOrigin(), form)
    return [data.headers['content-type'].split(';')[0], data.body.includes('content')]
  },
})
