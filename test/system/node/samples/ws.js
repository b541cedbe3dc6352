import { once } from 'node:events'
import http from 'node:http'
import https from 'node:https'
import { createWebSocketStream, WebSocket, WebSocketServer } from 'ws'
import { defer, failure, next, sample } from './support/observe.js'
import { host, listen } from './support/servers.js'
import { flood } from './support/streams.js'

async function open(options, server = http.createServer()) {
  const sockets = new WebSocketServer({ server, ...options })
  const client = new WebSocket(`ws://${host}:${await listen(server)}`).on('error', () => {})
  const [[accepted]] = await Promise.all([once(sockets, 'connection'), once(client, 'open')])
  return { client, accepted: accepted.on('error', () => {}) }
}

async function closeCodeAfter(options, ...message) {
  const { client, accepted } = await open(options)
  accepted.on('message', () => accepted.close(1000))
  client.send(...message)
  return next(client, 'close')
}

export default sample({
  maxPayload: () => closeCodeAfter({ maxPayload: 100 }, 'x'.repeat(200)),
  maxPayloadAfterInflating: () =>
    closeCodeAfter({ maxPayload: 2000, perMessageDeflate: true }, 'x'.repeat(100_000)),
  invalidText: () => closeCodeAfter({}, Buffer.from([0xff]), { binary: false }),
  verifyClient: () => failure(open({ verifyClient: () => false }), error => error.message),
  async handshakeTimeout() {
    const port = await listen(http.createServer().on('upgrade', () => {}))
    const client = new WebSocket(`ws://${host}:${port}`, { handshakeTimeout: 50 })
    return failure(once(client, 'open'), error => error.message)
  },
  async wrongName({ tls }) {
    const port = await listen(https.createServer(tls.otherName))
    return failure(once(new WebSocket(`wss://${host}:${port}`, { ca: tls.ca }), 'open'))
  },
  async backPressure() {
    const { stream, outcome } = flood()
    const { client, accepted } = await open({})
    client.pause()
    defer(() => client.terminate())
    stream.pipe(createWebSocketStream(accepted).on('error', () => {}))
    return outcome()
  },
})
