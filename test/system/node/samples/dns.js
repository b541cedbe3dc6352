import { createSocket } from 'node:dgram'
import { lookup, Resolver } from 'node:dns/promises'
import { once } from 'node:events'
import { defer, failure, sample } from './support/observe.js'
import { host } from './support/servers.js'

/** Returns a resolver whose server sends these records of the requested type, or stays silent. */
async function resolverWith(records, responseCode = 0) {
  const server = createSocket('udp4', (query, sender) => {
    if (records === undefined) return
    const questionEnd = query.indexOf(0, 12) + 5
    const type = query.subarray(questionEnd - 4, questionEnd - 2)
    const header = [
      query[0],
      query[1],
      0x81,
      0x80 + responseCode,
      0,
      1,
      0,
      records.length,
      0,
      0,
      0,
      0,
    ]
    const answers = records.flatMap(data => [
      0xc0,
      12,
      ...type,
      0,
      1,
      0,
      0,
      0,
      60,
      0,
      data.length,
      ...data,
    ])
    const response = Buffer.from([...header, ...query.subarray(12, questionEnd), ...answers])
    server.send(response, sender.port, sender.address)
  })
  await once(server.bind(0, host), 'listening')
  defer(() => server.close())
  const resolver = new Resolver({ tries: 1, timeout: records === undefined ? 50 : 10_000 })
  resolver.setServers([`${host}:${server.address().port}`])
  return resolver
}

const label = text => [text.length, ...Buffer.from(text)]

export default sample({
  address: async () => (await resolverWith([[192, 0, 2, 1]])).resolve4('a.test', { ttl: true }),
  textInPieces: async () =>
    (await resolverWith([[...label('a'), ...label('b')], label('c')])).resolveTxt('a.test'),
  async service() {
    const resolver = await resolverWith([[0, 1, 0, 2, 0, 80, ...label('db'), 0]])
    const [{ name, port, priority, weight }] = await resolver.resolveSrv('_db._tcp.a.test')
    return [name, port, priority, weight]
  },
  unknownName: async () => failure((await resolverWith([], 3)).resolve4('a.test')),
  noData: async () => failure((await resolverWith([])).resolveMx('a.test')),
  serverFailure: async () => failure((await resolverWith([], 2)).resolve4('a.test')),
  timeout: async () => failure((await resolverWith(undefined)).resolve4('a.test')),
  localhost: () => lookup('localhost', { family: 4 }),
})
