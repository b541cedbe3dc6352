import { pipeline } from 'node:stream/promises'
import got from 'got'
import { CookieJar } from 'tough-cookie'
import { byName, refuseLookup } from './support/clients.js'
import { failure, sample } from './support/observe.js'
import { serve, serveOrigin, serveTls, serveTruncated } from './support/servers.js'
import { failingStream } from './support/streams.js'

const client = got.extend({ retry: { limit: 0 } })
const phase = error => `${error.code} ${error.event}`

export default sample({
  responseTimeout: async () =>
    failure(client(`${await serveOrigin()}/silent`, { timeout: { response: 50 } }), phase),
  socketTimeout: async () =>
    failure(client(`${await serveOrigin()}/stalled`, { timeout: { socket: 50 } }), phase),
  truncated: async () => failure(client(await serveTruncated())),
  lookupGuard: async () =>
    failure(client(byName(await serveOrigin()), { dnsLookup: refuseLookup })),
  async retry() {
    let attempts = 0
    const url = await serve((request, response) => {
      attempts += 1
      if (attempts < 3) request.socket.destroy()
      else response.end('at last')
    })
    const { body, retryCount } = await got(url, { retry: { backoffLimit: 1, noise: 0 } })
    return { body, retryCount }
  },
  async addressAndTimings() {
    const { ip, timings } = await client(await serveOrigin())
    return [ip, typeof timings.phases.tcp, typeof timings.phases.firstByte]
  },
  async cookies() {
    const cookieJar = new CookieJar()
    const url = await serve((_, response) => response.setHeader('set-cookie', ['a=1', 'b=2']).end())
    await client(url, { cookieJar })
    return cookieJar.getCookieString(url)
  },
  async failingUpload() {
    return failure(pipeline(failingStream(), client.stream.post(await serveOrigin())))
  },
  async http2({ tls }) {
    const options = { http2: true, https: { certificateAuthority: tls.ca } }
    return (await client(byName(await serveTls(tls.server)), options)).body
  },
})
