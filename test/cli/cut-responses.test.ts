/** What a command says when its connection ends during the response. */
import { afterAll, expect, test } from 'bun:test'
import { once } from 'node:events'
import { createServer, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import { clusterVersionHeader } from '../../src/model/access.ts'
import { openServer } from '../api/access/server.ts'
import { InProcessWorkspace } from '../deploy/in-process-workspace.ts'

const fnd = await openServer()
/** Passes requests on, but ends the connection of a download or a command after its head. */
const proxy = createServer((incoming, outgoing) => {
  const { url = '', method, headers, socket } = incoming
  const passOn = request(fnd.url + url, { method, headers }, response => {
    if (!/\/(?:archive|enter|exec)$/.test(url))
      return void response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers))
    response.resume()
    const mark = `${clusterVersionHeader}: ${response.headers[clusterVersionHeader]}`
    socket.end(`HTTP/1.1 200 OK\r\n${mark}\r\nTransfer-Encoding: chunked\r\n\r\n`)
  })
  incoming.pipe(passOn)
})
await once(proxy.listen(0, '127.0.0.1'), 'listening')
const viaProxy = { env: { FND_URL: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}` } }
const user = new InProcessWorkspace(fnd, { 'web.js': "export default () => 'hello'" })
await user.ok('deploy web.js --app shop --no-check')
afterAll(async () => {
  user[Symbol.dispose]()
  proxy.close()
  await fnd.close()
})

test('an interrupted download is explained', async () => {
  expect(await user.fails('export copy --app shop', viaProxy)).toBe(
    '1 error: the connection ended during the response\n' +
      'hint: check the network and the server, and run the command again\n',
  )
})

test.each([
  ['exec', ''],
  ['enter', '; if fnd has crashed, it runs on until fnd is back'],
])('fnd %s says what a lost connection does to the command', async (verb, exception) => {
  expect(await user.fails(`${verb} shop/web -- ls`, viaProxy)).toContain(
    `the connection was lost, which stops the command${exception}\nhint: check how far it got`,
  )
})
