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
