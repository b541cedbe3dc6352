import http from 'node:http'
import { connect, exchange, send, statusLine } from './support/clients.js'
import { next, sample } from './support/observe.js'
import { host, listen, serve } from './support/servers.js'

const respond = (request, response) => request.resume().on('end', () => response.end('ok'))
const get = headers => `GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n${headers}\r\n`
const checkOften = { connectionsCheckingInterval: 20 }

async function serveWith(properties, handler = respond) {
  return `http://${host}:${await listen(Object.assign(http.createServer(handler), properties))}`
}

export default sample({
  headersTimeout: async () =>
    statusLine(await serve(respond, { ...checkOften, headersTimeout: 100 }), 'GET / HTTP/1.1\r\n'),
  async requestTimeout() {
    const url = await serve(respond, { ...checkOften, headersTimeout: 100, requestTimeout: 100 })
    return statusLine(url, 'POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\na')
  },
  async keepAliveTimeout() {
    const url = await serveWith({ keepAliveTimeout: 100 })
    return statusLine(url, 'GET / HTTP/1.1\r\nHost: a\r\n\r\n')
  },
  socketTimeout: async () => [await exchange(await serveWith({ timeout: 100 }, () => {}), get(''))],
  maxHeaderSize: async () =>
    statusLine(await serve(respond, { maxHeaderSize: 1000 }), get(`A: ${'a'.repeat(2000)}\r\n`)),
  defaultHeaderSize: async () =>
    statusLine(await serve(respond), get(`A: ${'a'.repeat(20_000)}\r\n`)),
  lengthAndChunks: async () =>
    statusLine(await serve(respond), get('Content-Length: 1\r\nTransfer-Encoding: chunked\r\n')),
  spaceBeforeColon: async () => statusLine(await serve(respond), get('A : 1\r\n')),
  missingHost: async () => statusLine(await serve(respond), 'GET / HTTP/1.1\r\n\r\n'),
  async maxConnections() {
    const url = await serveWith({ maxConnections: 1, keepAliveTimeout: 0 })
    const first = connect(url)
    first.write('GET / HTTP/1.1\r\nHost: a\r\n\r\n')
    await next(first, 'data')
    return [await statusLine(url, get(''))]
  },
  async maxRequestsPerSocket() {
    const { headers } = await send(await serveWith({ maxRequestsPerSocket: 1 }), {
      agent: new http.Agent({ keepAlive: true }),
    })
    return headers.connection
  },
  async manyHeaders() {
    const lines = Array.from({ length: 300 }, (_, index) => `h${index}: 1\r\n`).join('')
    return statusLine(await serve(respond), get(lines))
  },
})
