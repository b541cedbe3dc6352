import http from 'node:http'
import { Server } from 'socket.io'
import { io } from 'socket.io-client'
import { defer, next, refusal, sample } from './support/observe.js'
import { host, listen } from './support/servers.js'

async function open(transport, token = 'valid') {
  const server = http.createServer()
  const sockets = new Server(server, { maxHttpBufferSize: 1000 })
  sockets.use(({ handshake }, proceed) => {
    proceed(handshake.auth.token === 'valid' ? undefined : new Error('wrong token'))
  })
  sockets.on('connection', socket => socket.on('echo', (data, acknowledge) => acknowledge(data)))
  const options = { transports: [transport], reconnection: false, auth: { token } }
  const client = io(`http://${host}:${await listen(server)}`, options)
  defer(() => client.close())
  return client
}

async function sendTooMuch(transport) {
  const client = await open(transport)
  await next(client, 'connect')
  return refusal(client.emitWithAck('echo', 'x'.repeat(5000)))
}

export default sample({
  binary: async () => [...(await (await open('websocket')).emitWithAck('echo', Buffer.of(0, 255)))],
  polling: async () => (await open('polling')).emitWithAck('echo', 'Grüße'),
  webSocketLimit: () => sendTooMuch('websocket'),
  pollingLimit: () => sendTooMuch('polling'),
  middleware: async () => (await next(await open('websocket', 'other'), 'connect_error')).message,
})
