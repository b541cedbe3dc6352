/** Runs a script in headless Chromium, on a page that the test serves on loopback. */
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { until } from '../../until.ts'

/** `script` is the body of an async function; resolves to what it returns, through JSON. */
export async function inBrowser(script: string, flags: readonly string[] = []): Promise<unknown> {
  const page = `<meta charset="utf-8"><script type="module">
    const value = await (async () => { ${script} })().catch(String)
    fetch('/', { method: 'POST', body: JSON.stringify(value) })</script>`
  const result = Promise.withResolvers<unknown>()
  using server = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    async fetch(request) {
      if (request.method === 'POST') result.resolve(await request.json())
      return new Response(page, { headers: { 'content-type': 'text/html' } })
    },
  })
  await using browser = startChromium([...flags, server.url.href])
  void browser.exited.then(code => result.reject(new Error(`Chromium exited with ${code}`)))
  return await result.promise
}

/** Opens each URL, and returns the first truthy value of the expression after the page loaded. */
export async function inPage(urls: readonly string[], expression: string): Promise<unknown[]> {
  await using browser = startChromium(['--remote-debugging-port=0', 'about:blank'])
  const portFile = join(browser.profile, 'DevToolsActivePort')
  const read = () =>
    Bun.file(portFile)
      .text()
      .catch(() => '')
  await until(async () => (await read()).includes('\n'), 'Chromium listens', waitMs)
  const api = `http://127.0.0.1:${Number.parseInt(await read(), 10)}/json`
  const values: unknown[] = []
  for (const url of urls) {
    const opened = await fetch(`${api}/new?${url}`, { method: 'PUT' })
    const tab = (await opened.json()) as { webSocketDebuggerUrl: string }
    const socket = new WebSocket(tab.webSocketDebuggerUrl)
    await once(socket, 'open')
    const params = {
      expression: `document.readyState === 'complete' && (${expression})`,
      returnByValue: true,
    }
    let value: unknown
    const hasValue = async () => {
      socket.send(JSON.stringify({ id: 1, method: 'Runtime.evaluate', params }))
      const [{ data }] = await once(socket, 'message')
      value = JSON.parse(data).result?.result.value
      return Boolean(value)
    }
    await until(hasValue, `${url} is rendered`, waitMs)
    socket.close()
    values.push(value)
  }
  return values
}

const waitMs = 300_000

function startChromium(args: readonly string[]) {
  const chromium = Bun.which('chromium') ?? Bun.which('chromium-browser')
  if (chromium === null) throw new Error('this test needs chromium on the PATH')
  const profile = mkdtempSync(join(tmpdir(), 'fnd-chromium-'))
  const command = [
    ...[chromium, '--headless', '--disable-gpu', '--disable-quic', '--no-first-run'],
    ...['--disable-background-networking', '--disable-component-update', '--disable-sync'],
    '--no-proxy-server',
    '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE *.localhost',
    ...(process.getuid?.() === 0 ? ['--no-sandbox'] : []),
    ...[`--user-data-dir=${profile}`, ...args],
  ]
  const browser = Bun.spawn(command, { stdout: 'ignore', stderr: 'ignore', timeout: waitMs })
  const stop = async () => {
    browser.kill()
    await browser.exited
    rmSync(profile, { recursive: true, force: true, maxRetries: 10 })
  }
  return { profile, exited: browser.exited, [Symbol.asyncDispose]: stop }
}
