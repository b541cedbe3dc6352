/** Runs a script in headless Chromium, on a page that the test serves on loopback. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

/** `script` is the body of an async function; resolves to what it returns, through JSON. */
export async function inBrowser(script: string, flags: readonly string[] = []): Promise<unknown> {
  const chromium = Bun.which('chromium') ?? Bun.which('chromium-browser')
  if (chromium === null) throw new Error('this test needs chromium on the PATH')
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
  const profile = mkdtempSync(join(tmpdir(), 'fnd-chromium-'))
  const command = [
    ...[chromium, '--headless', '--disable-gpu', '--disable-quic', '--no-first-run'],
    ...['--disable-background-networking', '--disable-component-update', '--disable-sync'],
    ...['--no-proxy-server', '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'],
    ...(process.getuid?.() === 0 ? ['--no-sandbox'] : []),
    ...[`--user-data-dir=${profile}`, ...flags, server.url.href],
  ]
  const browser = Bun.spawn(command, { stdout: 'ignore', stderr: 'ignore', timeout: 100_000 })
  void browser.exited.then(code => result.reject(new Error(`Chromium ended with ${code}`)))
  try {
    return await result.promise
  } finally {
    browser.kill()
    await browser.exited
    rmSync(profile, { recursive: true, force: true, maxRetries: 10 })
  }
}
