import { randomUUID } from 'node:crypto'
import { EventEmitter } from 'node:events'
import { createClient } from 'redis'
import { defer, digest, failure, next, refusal, sample } from './support/observe.js'
import { closedPort, host } from './support/servers.js'

async function open(port, socket) {
  const client = createClient({ socket: { host, port, reconnectStrategy: false, ...socket } })
  defer(() => client.isReady && client.destroy())
  return client.on('error', () => {}).connect()
}

export default sample({
  async pipeline({ redisPort }) {
    const client = await open(redisPort)
    const echoes = Array.from({ length: 2000 }, (_, index) => client.echo(`ä${index}`.repeat(50)))
    return digest((await Promise.all(echoes)).join())
  },
  async subscription({ redisPort }) {
    const [subscriber, publisher] = [await open(redisPort), await open(redisPort)]
    const channel = randomUUID()
    const messages = new EventEmitter()
    await subscriber.subscribe(channel, message => messages.emit('message', message))
    return Promise.all([next(messages, 'message'), publisher.publish(channel, 'news')])
  },
  abort: async ({ redisPort }) =>
    failure((await open(redisPort)).withAbortSignal(AbortSignal.abort()).ping()),
  refused: async () => failure(open(await closedPort())),
  wrongName: ({ redisTlsPort, tls }) =>
    failure(open(redisTlsPort, { tls: true, ca: tls.ca, ...tls.client, servername: 'other.test' })),
  missingCertificate: ({ redisTlsPort, tls }) =>
    refusal(async () => (await open(redisTlsPort, { tls: true, ca: tls.ca })).ping()),
})
