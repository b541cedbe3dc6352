import { expect, test } from 'bun:test'
import { Resolver } from 'node:dns/promises'
import { type NameSources, respondTo } from '../../src/network/resolver.ts'

const sources: NameSources = {
  own: name => (name === 'db' ? '127.1.2.3' : undefined),
  outside: async name =>
    name === 'mail.test' ? ['192.0.2.1', '192.0.2.2'] : Promise.reject({ code: 'ENOTFOUND' }),
}

test('a DNS client gets services and other names, and a cut query gets nothing', async () => {
  using stack = new DisposableStack()
  const queries: Buffer[] = []
  const server = await Bun.udpSocket({
    hostname: '127.0.0.1',
    socket: {
      async data(socket, query, port, host) {
        queries.push(Buffer.from(query))
        socket.send((await respondTo(query, sources)) ?? '', port, host)
      },
    },
  })
  stack.defer(() => server.close())
  const client = new Resolver()
  client.setServers([`127.0.0.1:${server.port}`])
  expect(await client.resolve4('DB')).toEqual(['127.1.2.3'])
  expect(await client.resolve4('mail.test')).toEqual(['192.0.2.1', '192.0.2.2'])
  expect(await client.resolve4('other.test').catch(({ code }) => code)).toBe('ENOTFOUND')
  expect(await client.resolve6('db').catch(() => [])).toEqual([])

  const query = queries[0] ?? expect.unreachable()
  for (let length = 0; length < 20; length++)
    expect(await respondTo(query.subarray(0, length), sources)).toBeUndefined()
})
