/** The WebSocket examples of docs/topics/functions.md, from Chromium, with and without TLS. */
import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { Fnd } from '../../e2e/fnd.ts'
import { deployFiles, examplesOf } from '../../e2e/project.ts'
import { makeCerts } from '../docker/certs.ts'
import { inBrowser } from './browser.ts'

const examples = Object.fromEntries(
  [...examplesOf('docs/topics/functions.md')].filter(([name]) => name !== 'sum.ts'),
)

const echoScript = `const echo = url => new Promise(resolve => {
  const socket = new WebSocket(url.replace('http', 'ws'))
  const got = []
  socket.onopen = () => ['grüß', new Uint8Array(200_000)].forEach(data => socket.send(data))
  socket.onmessage = ({ data }) => got.push(data.size ?? data) === 2 && socket.close(4000)
  socket.onclose = ({ code, wasClean }) => resolve([...got, code, wasClean])
})`
const echoed = ['grüß', 200_000, 4000, true]

test('each form echoes text and bytes, and closes cleanly', async () => {
  await using fnd = await Fnd.start({ FND_HOT_START_TIMEOUT_MSECS: '60000' })
  const urls: Record<string, string> = {}
  for (const name of Object.keys(examples)) {
    urls[name] = await deployFiles(fnd, examples, ...(name.endsWith('.py') ? ['--exec'] : []), name)
  }
  const { 'rooms.mjs': rooms, ...echoes } = urls
  const seen = await inBrowser(`${echoScript}
    const seen = {}
    for (const [name, url] of ${JSON.stringify(Object.entries(echoes))}) {
      seen[name] = await echo(url)
    }
    const src = '${rooms}/socket.io/socket.io.js'
    await new Promise(onload => {
      document.head.append(Object.assign(document.createElement('script'), { src, onload }))
    })
    const path = '/t/default/rooms/socket.io'
    const socket = io('${fnd.url}', { path, transports: ['websocket'] })
    return { ...seen, rooms: await socket.emitWithAck('echo', { a: 1 }) }`)
  const expected = Object.keys(echoes).map(name => [name, echoed])
  expect(expected).toHaveLength(7)
  expect(seen).toEqual({ ...Object.fromEntries(expected), rooms: { a: 1 } })
}, 240_000)

test('WebSockets work over TLS, beside a busy HTTP/2 connection', async () => {
  const files = { FND_TLS_CERT_FILE: 'tls/server-cert.pem', FND_TLS_KEY_FILE: 'tls/server-key.pem' }
  await using fnd = new Fnd(files)
  makeCerts(join(fnd.dir, 'tls'), ['127.0.0.1'])
  await fnd.start()
  const url = await deployFiles(fnd, examples, 'bun.js')
  expect(url).toStartWith('https://127.0.0.1')
  const source = `export default async r => new Response(await r.arrayBuffer(), { headers: {
    'access-control-allow-origin': r.headers.get('origin') ?? '*', 'timing-allow-origin': '*',
    'access-control-allow-credentials': 'true' } })`
  const same = await deployFiles(fnd, { 'same.js': source }, 'same.js')
  const script = `${echoScript}
    const isEchoed = async body => {
      const response = await fetch('${same}', { method: 'POST', body, credentials: 'include' })
      return body === (await response.text())
    }
    const bodies = Array.from({ length: 40 }, (_, at) => String(at).repeat(at < 2 ? 2e6 : at))
    const results = await Promise.all(bodies.map(isEchoed))
    const [{ nextHopProtocol }] = performance.getEntriesByName('${same}')
    return [results.every(Boolean), nextHopProtocol, await echo('${url}')]`
  expect(await inBrowser(script, ['--ignore-certificate-errors'])).toEqual([true, 'h2', echoed])
})
