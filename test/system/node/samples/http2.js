import { once } from 'node:events'
import http2 from 'node:http2'
import { text } from 'node:stream/consumers'
import { send } from './support/clients.js'
import { defer, failure, next, sample } from './support/observe.js'
import { host, listen } from './support/servers.js'
import { flood } from './support/streams.js'

async function open(onStream, options = {}) {
  const server = http2.createServer(options)
  server.on('stream', (stream, headers) =>
    onStream(
      stream.on('error', () => {}),
      headers,
    ),
  )
  const session = http2.connect(`http://${host}:${await listen(server)}`).on('error', () => {})
  defer(() => session.destroy())
  await once(session, 'remoteSettings')
  return session
}

export default sample({
  async trailers() {
    const session = await open(stream => {
      stream.respond({}, { waitForTrailers: true })
      stream.on('wantTrailers', () => stream.sendTrailers({ sum: '1' })).end('body')
    })
    return (await next(session.request().resume(), 'trailers')).sum
  },
  async reset() {
    const session = await open(stream => stream.close(http2.constants.NGHTTP2_REFUSED_STREAM))
    const request = session.request()
    return [await failure(text(request)), request.rstCode]
  },
  async signal() {
    const session = await open(() => {})
    return failure(text(session.request({}, { signal: AbortSignal.timeout(50) })))
  },
  async maxConcurrentStreams() {
    let running = 0
    const respond = stream => {
      const seen = ++running
      stream.respond()
      setTimeout(() => {
        running -= 1
        stream.end(`${seen}`)
      }, 20)
    }
    const session = await open(respond, { settings: { maxConcurrentStreams: 1 } })
    return Promise.all([1, 2, 3].map(() => text(session.request())))
  },
  async maxHeaderListPairs() {
    const session = await open(stream => stream.end('accepted'), { maxHeaderListPairs: 5 })
    return failure(text(session.request({ a: 1, b: 2, c: 3, d: 4 })))
  },
  async backPressure() {
    const { stream, outcome } = flood()
    const session = await open(response => stream.pipe(response))
    session.request().on('error', () => {})
    return outcome()
  },
  async wrongName({ tls }) {
    const port = await listen(http2.createSecureServer(tls.otherName))
    return failure(once(http2.connect(`https://localhost:${port}`, { ca: tls.ca }), 'connect'))
  },
  async allowHttp1({ tls }) {
    const respond = (request, response) => response.end(request.httpVersion)
    const port = await listen(
      http2.createSecureServer({ ...tls.server, allowHTTP1: true }, respond),
    )
    return (await send(`https://${host}:${port}`, { ca: tls.ca })).text
  },
})
