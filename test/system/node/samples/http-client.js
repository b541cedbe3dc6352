import http from 'node:http'
import { send } from './support/clients.js'
import { describe, failure, next, sample } from './support/observe.js'
import { serve, serveBytes, serveOrigin, serveTruncated } from './support/servers.js'
import { flood } from './support/streams.js'

const ok = 'HTTP/1.1 200 OK\r\n'

export default sample({
  async timeoutEvent() {
    const request = http.get(`${await serveOrigin()}/silent`, { timeout: 50 })
    await next(request, 'timeout')
    return describe(await next(request.destroy(), 'error'))
  },
  signal: async () =>
    failure(send(`${await serveOrigin()}/silent`, { signal: AbortSignal.timeout(50) })),
  truncated: async () => failure(send(await serveTruncated())),
  twoLengths: async () =>
    failure(send(await serveBytes(`${ok}Content-Length: 1\r\nContent-Length: 2\r\n\r\nab`))),
  maxHeaderSize: async () =>
    failure(send(await serveBytes(`${ok}A: ${'a'.repeat(2000)}\r\n\r\n`), { maxHeaderSize: 1000 })),
  newlineInHeader: async () => failure(send(await serveOrigin(), { headers: { a: '1\r\nb: 2' } })),
  spaceInPath: async () => failure(send(await serveOrigin(), { path: '/a b' })),
  async unchangedPath() {
    return JSON.parse((await send(await serveOrigin(), { path: '/a/../%2e/b' })).text).url
  },
  async maxSockets() {
    const sockets = new Set()
    const url = await serve(({ socket }, response) => response.end(`${sockets.add(socket).size}`))
    const agent = new http.Agent({ keepAlive: true, maxSockets: 1 })
    await Promise.all([send(url, { agent }), send(url, { agent }), send(url, { agent })])
    return sockets.size
  },
  async expectContinue() {
    const headers = { expect: '100-continue' }
    const request = http.request(await serveOrigin(), { method: 'PUT', headers })
    await next(request, 'continue')
    const response = await next(request.end('later'), 'response')
    return JSON.parse((await response.toArray()).join('')).body
  },
  async trailers() {
    const url = await serveBytes(`${ok}Transfer-Encoding: chunked\r\n\r\n0\r\nSum: 1\r\n\r\n`)
    const response = await next(http.get(url), 'response')
    await response.toArray()
    return [response.trailers, response.rawHeaders]
  },
  async localAddress() {
    const url = await serve(({ socket }, response) => response.end(socket.remoteAddress))
    return (await send(url, { localAddress: '127.0.0.2' })).text
  },
  async uploadBackPressure() {
    const { stream, outcome } = flood()
    stream.pipe(http.request(await serve(() => {}), { method: 'PUT' }).on('error', () => {}))
    return outcome()
  },
})
