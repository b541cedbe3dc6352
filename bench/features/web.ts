/** A web service on Node, beside the same file behind nginx. */
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { startBehindNginx } from '../front.ts'
import { runLoad, type Target } from '../load.ts'
import { countText, msPerThousand, type Row, type Setting, type Timing } from './setting.ts'

const server = `const pages = { '/small': Buffer.alloc(1000), '/large': Buffer.alloc(1e6) }
require('node:http').createServer(async (request, response) => {
  const [path, count] = request.url.split('?')
  if (path === '/events') {
    response.writeHead(200, { 'content-type': 'text/event-stream', 'x-accel-buffering': 'no' })
    for (let at = 0; at < count; at++) {
      response.write('data: ' + at + '\\n\\n')
      await new Promise(setImmediate)
    }
    response.end()
  } else if (request.method === 'POST') {
    let bytes = 0
    for await (const chunk of request) bytes += chunk.length
    response.end(String(bytes))
  } else response.end(pages[path])
}).listen(process.argv[2] ?? process.env.PORT)`

function load(target: Target, path: string): Timing {
  const request = `GET ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`
  return async () => {
    const { perSecond, errors } = await runLoad({
      target,
      request,
      connections: 32,
      durationMs: 500,
    })
    if (errors > 0) throw new Error(`${errors} requests for ${path} failed`)
    return msPerThousand(perSecond)
  }
}

export async function* webRows(setting: Setting): AsyncGenerator<Row> {
  const fnd = await setting.startFnd()
  setting.write('site/server.js', server)
  setting.write('site/package.json', '{ "scripts": { "start": "node server.js" } }')
  await setting.shell('fnd deploy site --app shop --name web --runtime node --memory 512')
  const command = ['node', join(setting.dir, 'site/server.js')]
  const { nginx } = await startBehindNginx(setting.dir, command, setting.stack)
  const [ownUrl, plainUrl] = [`${fnd.url}/t/shop/web`, `http://127.0.0.1:${nginx.port}`]

  for (const [path, size] of Object.entries({ '/small': '1 kB', '/large': '1 MB' })) {
    yield {
      name: `service on Node, 1,000 pages of ${size}`,
      beside: 'nginx',
      own: load({ hostname: '127.0.0.1', port: fnd.port }, `/t/shop/web${path}`),
      plain: load(nginx.side.target, path),
    }
  }
  for (const count of [100, 20_000]) {
    const read = (url: string) =>
      setting.time(`curl -sf ${url}/events?${count} | grep -c data`, count)
    const name = `stream of ${countText(count, 'events')}`
    yield { name, beside: 'nginx', own: read(ownUrl), plain: read(plainUrl) }
  }
  for (const [size, bytes] of Object.entries({ '1 kB': 1000, '100 MB': 1e8 })) {
    setting.write('upload', randomBytes(bytes))
    yield {
      name: `fnd call with ${size}`,
      beside: 'curl and nginx',
      own: setting.time('fnd call shop/web -d @upload', bytes),
      plain: setting.time(`curl -sf -H Expect: --data-binary @upload ${plainUrl}`, bytes),
    }
  }
}
