/** Tests the compiled binary with a certificate file. test/system/tls covers curl and ACME. */
import { expect, test } from 'bun:test'
import { once } from 'node:events'
import { connect as connectHttp2 } from 'node:http2'
import { connect } from 'node:net'
import { Fnd, sharedFnd } from '../e2e/fnd.ts'
import { readAll } from '../http/serve.ts'
import { freePort } from '../launcher.ts'
import { deploy } from './clients.ts'
import { localhostFiles, localhostPem } from './localhost.ts'

const plainPort = await freePort()
const tls = { FND_TLS_CERT_FILE: localhostFiles.cert, FND_TLS_KEY_FILE: localhostFiles.key }
const fnd = sharedFnd({ ...tls, FND_REDIRECT_LISTEN: `127.0.0.1:${plainPort}` })

test('the command line deploys over HTTPS, and the function sees its https URL', async () => {
  await deploy(fnd, 'echo', 'export default { fetch: request => new Response(request.url) }')
  const url = `https://localhost:${fnd.port}/t/default/echo`
  const response = await fetch(url, { tls: { ca: localhostPem.ca } })
  expect(await response.text()).toBe(url)
})

test('plain HTTP is redirected', async () => {
  const response = await fetch(`http://localhost:${plainPort}/v2/apps?a=1`, { redirect: 'manual' })
  expect(response.headers.get('location')).toBe(`https://localhost:${fnd.port}/v2/apps?a=1`)
})

test('the redirect keeps the query as it was sent', async () => {
  const socket = connect(plainPort, 'localhost')
  socket.write("GET /hook?name=O'Neil HTTP/1.0\r\nhost: localhost\r\n\r\n")
  expect(await readAll(socket)).toContain(`https://localhost:${fnd.port}/hook?name=O'Neil\r\n`)
})

test('the first GOAWAY of a stopping node refuses no request in transit', async () => {
  await using node = await Fnd.start(tls)
  const session = connectHttp2(`https://localhost:${node.port}`, { ca: localhostPem.ca })
  // A body that never comes keeps the connection in use, however slow the stop is.
  const unfinished = session.request({
    ':method': 'POST',
    ':path': '/v2/apps',
    authorization: `Bearer ${node.token}`,
    expect: '100-continue',
  })
  unfinished.on('error', () => {})
  await once(unfinished, 'continue')
  const stopped = node.stop()
  const [, lastStreamId] = await once(session, 'goaway')
  session.destroy()
  expect([lastStreamId, await stopped]).toEqual([2 ** 31 - 1, 0])
})
