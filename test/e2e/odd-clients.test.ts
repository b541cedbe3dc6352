import { expect, test } from 'bun:test'
import { readConfig } from '../../src/config.ts'
import { Fnd, RawConnection } from './fnd.ts'

test('with FND_HTTP_HALF_CLOSE a client that closes its sending side is answered', async () => {
  const env = { FND_HTTP_HALF_CLOSE: '1' }
  await using fnd = await Fnd.start(env)
  await fnd.deploy('slow', { source: 'export default () => Bun.sleep(300).then(() => "all")' })
  using connection = new RawConnection(fnd.port)
  connection.socket.end('GET /t/e2e/slow HTTP/1.1\r\nhost: x\r\n\r\n')
  expect(await connection.read(undefined)).toMatch(/^HTTP\/1\.1 200 .*all$/s)
  expect(readConfig({}, { ...env, FND_HTTP_IDLE_TIMEOUT: '5s' }).ok).toBe(false)
})

test('the first value of a repeated query parameter counts', async () => {
  await using fnd = await Fnd.start()
  await fnd.appId('shop')
  const { items } = await fnd.api('GET', '/v2/apps?name=shop&name=other')
  expect(items).toMatchObject([{ name: 'shop' }])
})

test('the body of a GET is refused if it has a length, and ignored if it is chunked', async () => {
  await using fnd = await Fnd.start()
  await fnd.deploy('echo', {
    source: 'export default { fetch: async r => new Response("[" + (await r.text()) + "]") }',
  })
  const ask = async (method: string, rest: string) => {
    using connection = new RawConnection(fnd.port)
    connection.send(`${method} /t/e2e/echo HTTP/1.1\r\nhost: x\r\n${rest}`)
    return await connection.read(/[\]}]\n?$/)
  }
  const sized = 'content-length: 2\r\n\r\nhi'
  expect(await ask('GET', sized)).toMatch(/^HTTP\/1\.1 400 .*request-body-unexpected/s)
  expect(await ask('GET', 'transfer-encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\n\r\n')).toEndWith('[]')
  expect(await ask('QUERY', sized)).toEndWith('[hi]')
})
