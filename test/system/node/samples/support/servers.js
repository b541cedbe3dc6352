/** Servers on the loopback interface, which close at the end of their probe. */
import { once } from 'node:events'
import http from 'node:http'
import https from 'node:https'
import net from 'node:net'
import { buffer } from 'node:stream/consumers'
import { defer } from './observe.js'

export const host = '127.0.0.1'

/** Returns the port. */
export async function listen(server) {
  const sockets = new Set()
  server.on('connection', socket => sockets.add(socket.on('error', () => {})))
  await once(server.listen(0, host), 'listening')
  defer(() => {
    for (const socket of sockets) socket.destroy()
    server.close()
  })
  return server.address().port
}

/** Returns the URL. */
export async function serve(handler, options = {}) {
  return `http://${host}:${await listen(http.createServer(options, handler))}`
}

export async function serveTls(options, handler = (_, response) => response.end('secret')) {
  return `https://${host}:${await listen(https.createServer(options, handler))}`
}

/** Sends these bytes in response to any request, and closes the connection. */
export async function serveBytes(bytes) {
  const server = net.createServer(socket => socket.once('data', () => socket.end(bytes)))
  return `http://${host}:${await listen(server)}`
}

/** Responds according to the path. Any other path gets a description of the request. */
export function serveOrigin() {
  return serve(async (request, response) => {
    const { pathname, searchParams } = new URL(request.url, 'http://origin')
    if (pathname === '/silent') return
    if (pathname === '/stalled') return response.write('the beginning')
    if (pathname === '/reset') return request.socket.destroy()
    if (pathname === '/large') return response.end(Buffer.alloc(2 ** 20))
    if (pathname === '/loop') return response.writeHead(302, { location: '/loop' }).end()
    if (pathname === '/redirect') {
      const status = Number(searchParams.get('status') ?? 302)
      return response.writeHead(status, { location: searchParams.get('to') }).end()
    }
    const body = await buffer(request).catch(() => '')
    const { method, url, headers } = request
    response.setHeader('content-type', 'application/json')
    response.end(JSON.stringify({ method, url, headers, body: body.toString() }))
  })
}

export function serveTruncated() {
  return serveBytes('HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\nthe beginning')
}

/** A proxy that responds to plain requests itself, and opens tunnels to local ports. */
export async function serveProxy() {
  const requests = []
  const record = ({ method, headers }) => {
    requests.push(`${method} ${headers['proxy-authorization'] ?? 'without credentials'}`)
  }
  const server = http.createServer((request, response) => {
    record(request)
    response.end('from the proxy')
  })
  server.on('connect', (request, socket) => {
    record(request)
    const upstream = net.connect(Number(request.url.split(':').at(-1)), host, () => {
      socket.write('HTTP/1.1 200 Connection established\r\n\r\n')
      socket.pipe(upstream).pipe(socket)
    })
    upstream.on('error', () => socket.destroy())
    defer(() => upstream.destroy())
  })
  const port = await listen(server)
  return { url: `http://${host}:${port}`, port, requests }
}

/** Returns a port that this process has just closed. */
export async function closedPort() {
  const server = net.createServer()
  await once(server.listen(0, host), 'listening')
  const { port } = server.address()
  await once(server.close(), 'close')
  return port
}
