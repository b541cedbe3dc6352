import { randomUUID } from 'node:crypto'
import Redis from 'ioredis'
import { defer, describe, digest, failure, next, sample } from './support/observe.js'
import { closedPort, host } from './support/servers.js'

function open(port, options) {
  const client = new Redis({ host, port, ...options }).on('error', () => {})
  defer(() => client.disconnect())
  return client
}

export default sample({
  async largeBinaryValue({ redisPort }) {
    return digest(await open(redisPort).echoBuffer(Buffer.alloc(2 ** 22, 'ff00', 'hex')))
  },
  commandTimeout: ({ redisPort }) =>
    failure(open(redisPort, { commandTimeout: 50 }).blpop(randomUUID(), 0), error => error.message),
  async reconnect({ redisPort }) {
    const client = open(redisPort)
    const id = await client.client('ID')
    await Promise.all([next(client, 'close'), open(redisPort).client('KILL', 'ID', id)])
    return (await client.client('ID')) > id
  },
  async errorInTransaction({ redisPort }) {
    const key = randomUUID()
    const results = await open(redisPort).multi().set(key, 'a').incr(key).del(key).exec()
    return results.map(([error, value]) => error?.name ?? value)
  },
  retryLimit: async () => failure(open(await closedPort(), { maxRetriesPerRequest: 1 }).ping()),
  tls: ({ redisTlsPort, tls }) => open(redisTlsPort, { tls: { ca: tls.ca, ...tls.client } }).ping(),
  unknownCa: async ({ redisTlsPort, tls }) =>
    describe(await next(open(redisTlsPort, { tls: tls.client }), 'error')),
})
