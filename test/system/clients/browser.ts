/** Debian's headless Chromium, which can reach only loopback. */
import { type Browser, chromium, type Page } from 'playwright-core'

const waitMs = 300_000
const networkChanged = 'net::ERR_NETWORK_CHANGED'

export function startBrowser(flags: readonly string[] = []): Promise<Browser> {
  return chromium.launch({
    // The full browser would also render its own window, even when it is headless.
    executablePath: '/usr/bin/chromium-headless-shell',
    args: [
      '--disable-gpu',
      '--disable-quic',
      '--no-proxy-server',
      '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE *.localhost',
      ...flags,
    ],
  })
}

/** Runs the body of an async function on an empty page, and resolves to what it returns. */
export async function inBrowser(script: string, flags: readonly string[] = []): Promise<unknown> {
  using server = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch: () => new Response('<!doctype html>', { headers: { 'content-type': 'text/html' } }),
  })
  await using browser = await startBrowser(flags)
  return await visit(browser, server.url.href, page =>
    page.evaluate(`(async () => { ${script} })()`),
  )
}

/** Opens each URL, and returns the first truthy value of the expression after the page loaded. */
export async function inPage(urls: readonly string[], expression: string): Promise<unknown[]> {
  await using browser = await startBrowser()
  const read = async (page: Page): Promise<unknown> =>
    (await page.waitForFunction(expression, undefined, { polling: 100 })).jsonValue()
  const values: unknown[] = []
  for (const url of urls) values.push(await visit(browser, url, read))
  return values
}

/**
 * Chromium aborts its requests whenever another test adds a network interface. The visit starts
 * again after that, but after no other failure.
 */
async function visit<T>(
  browser: Browser,
  url: string,
  read: (page: Page) => Promise<T>,
): Promise<T> {
  for (;;) {
    await using page = await browser.newPage()
    page.setDefaultTimeout(waitMs)
    const aborted = Promise.withResolvers<never>()
    page.on('requestfailed', request => {
      const reason = request.failure()?.errorText
      if (reason === networkChanged) aborted.reject(new Error(reason))
    })
    try {
      return await Promise.race([aborted.promise, page.goto(url).then(() => read(page))])
    } catch (error) {
      if (!String(error).includes(networkChanged)) throw error
    }
  }
}
