/** Runs inside the namespaces of proxies.test.ts. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseEnv } from 'node:util'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'

const page = readFileSync(join(import.meta.dir, '../../../docs/topics/https.md'), 'utf8')
const blockOf = (language: string) => page.split(`\`\`\`${language}\n`)[1]?.split('```')[0] ?? ''

const app = `Bun.serve({
  port: process.env.PORT,
  websocket: { message: (socket, data) => socket.send(data) },
  fetch(request, server) {
    if (server.upgrade(request)) return
    console.log('asked for', request.url)
    const seen = ['x-forwarded-proto', 'fnd-client-address'].map(name => request.headers.get(name))
    if (request.url.endsWith('/')) return new Response(seen.join(' '))
    return new Response(new ReadableStream({ start: stream => stream.enqueue('first piece') }))
  },
})`

async function readUntil(stream: ReadableStream<Uint8Array> | null, wanted: string): Promise<void> {
  let text = ''
  for await (const piece of stream ?? []) {
    text += Buffer.from(piece)
    if (text.includes(wanted)) return
  }
  assert.fail(`"${wanted}" is not in "${text}"`)
}

async function check(fnd: Fnd, language: string, command: string[]): Promise<void> {
  const config = blockOf(language)
  await Bun.write(/^# (\S+)/.exec(config)?.[1] ?? '', config)
  await using _proxy = Bun.spawn(command, { timeout: 120_000 })
  const url = 'https://fnd.example.com'
  const site = 'https://shop.example.com'
  const isUp = () =>
    fetch(`${url}/`).then(
      response => response.ok,
      () => false,
    )
  await until(isUp, 'the proxy listens')

  const cwd = join(fnd.dir, 'web')
  const files = { Procfile: 'web: bun app.js', 'app.js': app, 'photo.jpg': randomBytes(3e6) }
  for (const [name, content] of Object.entries(files)) await Bun.write(join(cwd, name), content)
  const env = { ...process.env, FND_URL: url, FND_TOKEN: fnd.token }
  const run = (line: string) =>
    Bun.spawn([binary, ...line.split(' ')], { cwd, env, timeout: 120_000 })
  assert.equal(await run('deploy . --app shop --host shop.example.com --no-check').exited, 0)

  const headers = { 'x-forwarded-proto': 'http' }
  assert.equal(
    await (await fetch('http://shop.example.com/', { headers })).text(),
    'https 127.0.0.1',
  )
  await using logs = run('logs shop/web -f')
  await readUntil((await fetch(`${site}/${language}`)).body, 'first piece')
  await readUntil(logs.stdout, `/${language}`)

  const socket = new WebSocket(site.replace('https', 'wss'))
  socket.onopen = () => socket.send('echo')
  const [{ data }] = await Promise.race([once(socket, 'message'), once(socket, 'close')])
  assert.equal(data, 'echo')
  socket.close()
  console.log(`${command[0]} passed`)
}

await using fnd = await Fnd.start(parseEnv(blockOf('ini')) as Record<string, string>)
await check(fnd, 'nginx', ['nginx', '-g', 'daemon off;'])
await check(fnd, 'caddyfile', ['caddy', 'run', '--config', '/etc/caddy/Caddyfile'])
