import { once } from 'node:events'
import http from 'node:http'
import { pipeline } from 'node:stream'
import { text } from 'node:stream/consumers'
import { connect, send } from './support/clients.js'
import { failure, next, sample } from './support/observe.js'
import { host, listen, serve } from './support/servers.js'
import { failingStream, flood } from './support/streams.js'

/** Sends the bytes, and returns both sides of the exchange. */
async function receive(bytes) {
  const server = http.createServer()
  const client = connect(`http://${host}:${await listen(server)}`)
  client.write(bytes)
  const [request, response] = await once(server, 'request')
  return { server, client, request, response }
}

const get = 'GET / HTTP/1.1\r\nHost: a\r\n\r\n'

export default sample({
  async abortedUpload() {
    const { client, request } = await receive(
      'PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\na',
    )
    client.destroy()
    return [await failure(text(request)), request.complete]
  },
  async clientLeaves() {
    const { client, response } = await receive(get)
    client.destroy()
    await next(response, 'close')
    return { isFinished: response.writableFinished }
  },
  failingResponse: async () =>
    failure(send(await serve((_, response) => pipeline(failingStream(), response, () => {})))),
  async responseBackPressure() {
    const { stream, outcome } = flood()
    stream.pipe((await receive(get)).response)
    return outcome()
  },
  async requestBackPressure() {
    const { stream, outcome } = flood()
    const { client } = await receive(
      'PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 999999999\r\n\r\n',
    )
    stream.pipe(client)
    return outcome()
  },
  async repeatedHeaders() {
    const pairs = ['Cookie', 'Authorization', 'X-Other'].map(name => `${name}: 1\r\n${name}: 2\r\n`)
    const { request } = await receive(`GET / HTTP/1.1\r\nHost: a\r\n${pairs.join('')}\r\n`)
    return [request.headers, request.rawHeaders]
  },
  async newlineInResponse() {
    const { response } = await receive(get)
    return [
      await failure(() => response.setHeader('a', '1\r\nb: 2')),
      await failure(() => response.writeHead(200, 'OK\r\nb: 2')),
    ]
  },
  async strictContentLength() {
    const { response } = await receive(get)
    response.strictContentLength = true
    return failure(() => response.setHeader('content-length', 2).end('abc'))
  },
  async closeWaitsForResponse() {
    const { server, client, response } = await receive(get)
    server.close()
    setTimeout(() => response.end('late'), 50)
    return `${await next(client, 'data')}`.split('\r\n')[0]
  },
})
