/** A function's page, in the browser of an operator who is signed in to the console. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import type { Browser, BrowserContext, Page } from 'playwright-core'
import { cli } from '../../cluster-e2e/local-cluster.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { enqueue } from '../../e2e/queued.ts'
import { startBrowser } from '../clients/browser.ts'
import { loginLink } from './setup.ts'
import { Tab } from './tab.ts'

/** Collects all that it can learn about the page at `target`. */
const script = `
const attempt = probe => Promise.try(probe).catch(error => error.name)
const storageOf = view => JSON.stringify([{ ...view.sessionStorage }, { ...view.localStorage }])
const loaded = view => new Promise(function poll(done) {
  try {
    if (!view.closed && view.location.href === 'about:blank') return setTimeout(poll, 20, done)
  } catch {}
  done(view)
})
window.heard = []
const channel = new BroadcastChannel('fnd-token /fnd/console/')
channel.onmessage = ({ data }) => heard.push(data)
window.probe = async target => {
  channel.postMessage({ asks: true })
  const frame = document.body.appendChild(document.createElement('iframe'))
  await new Promise(done => Object.assign(frame, { onload: done, src: target }))
  const opened = await loaded(open(target))
  const api = new URL('/fnd/v1/whoami', target)
  return {
    storage: storageOf(window),
    cookies: document.cookie,
    frame: await attempt(() => storageOf(frame.contentWindow)),
    opened: await attempt(() => (opened.closed ? 'SecurityError' : storageOf(opened))),
    request: await attempt(async () => (await fetch(api, { credentials: 'include' })).status),
  }
}
document.title = 'ran'`

const source = `export default { fetch(request) {
  if (request.url.endsWith('?worker')) {
    const worker = 'oninstall = () => skipWaiting(); ' +
      'onfetch = event => event.respondWith(new Response("taken over"))'
    const headers = { 'content-type': 'text/javascript', 'service-worker-allowed': '/' }
    return new Response(worker, { headers })
  }
  const page = ${JSON.stringify(`<!doctype html><body><script>${script}</script>`)}
  return new Response(page, { headers: { 'content-type': 'text/html' } })
} }`

const fnd = new Fnd()
let browser: Browser
let context: BrowserContext
let pageUrl: string
let consoleUrl: string

async function openConsole(link: string, within = context): Promise<Page> {
  const page = await within.newPage()
  await page.goto(link)
  await page.getByRole('heading', { name: 'Overview' }).waitFor()
  return page
}

beforeAll(async () => {
  ;[browser] = await Promise.all([startBrowser(), fnd.start()])
  context = await browser.newContext()
  context.setDefaultTimeout(100_000)
  pageUrl = (await fnd.deploy('page', { source })).url
  const link = await loginLink(fnd)
  consoleUrl = link.replace(/#.*/, '')
  await openConsole(link)
})
afterAll(async () => {
  await browser?.close()
  await fnd[Symbol.asyncDispose]()
})

test('the page finds what is stored on its own origin, so its probes work', async () => {
  const page = await context.newPage()
  await page.goto(pageUrl)
  await page.evaluate('localStorage.decoy = "found"')
  const found = expect.stringContaining('found')
  expect(await page.evaluate(`probe('${fnd.url}/version')`)).toMatchObject({
    storage: found,
    frame: found,
    opened: found,
    request: 401,
  })
  await page.evaluate('localStorage.clear()')
  await page.close()
})

test("in the console's own tab, it gets nothing from storage, frames or windows", async () => {
  const page = await openConsole(consoleUrl)
  expect(await page.evaluate('JSON.stringify(sessionStorage)')).toContain('fnds_')
  await page.goto(pageUrl)
  expect(await page.evaluate<unknown>(`probe('${consoleUrl}')`)).toEqual({
    storage: '[{},{}]',
    cookies: '',
    frame: 'SecurityError',
    opened: 'SecurityError',
    request: 'TypeError',
  })
  // The browser did not even load the console in the frame.
  expect(page.frames().map(frame => frame.url())).not.toContain(consoleUrl)
  // By now the first tab has passed its session on, in the channel of that name.
  await openConsole(consoleUrl)
  expect(await page.evaluate<unknown>('heard')).toEqual([])
  expect(await context.cookies()).toEqual([])
})

test("its stored response does not run on the console's origin", async () => {
  const { pathname } = new URL((await enqueue(pageUrl, '')).location)
  const page = await openConsole(consoleUrl)
  await page.goto(new URL(`${pathname}/response?wait=60`, consoleUrl).href)
  expect(await page.content()).toContain('window.probe')
  expect([await page.title(), await page.evaluate('origin')]).toEqual(['', 'null'])
  expect((await page.goto(new URL('/t/e2e/page', consoleUrl).href))?.status()).toBe(404)
})

test('its service worker takes over the main port, but not the console', async () => {
  // The worker would also take over the pages of the other tests.
  await using own = await browser.newContext()
  own.setDefaultTimeout(100_000)
  const page = await own.newPage()
  await page.goto(pageUrl)
  await page.evaluate(`navigator.serviceWorker.register('?worker', { scope: '/' })
    .then(() => navigator.serviceWorker.ready).then(() => true)`)
  await page.goto(`${fnd.url}/fnd/console/`)
  expect(await page.content()).toContain('taken over')
  const signedIn = await openConsole(await loginLink(fnd), own)
  expect(await signedIn.evaluate('navigator.serviceWorker.controller')).toBeNull()
})

test('the console of a node with TLS lists its certificate', async () => {
  await using secure = new Fnd({ FND_TLS_CERT_FILE: join(fnd.dir, 'site.pem') })
  const names = ['-subj', '/CN=site.example', '-addext', 'subjectAltName=DNS:site.example']
  const made = await Bun.$`openssl req -x509 -newkey rsa:2048 -nodes -keyout - ${names}`.text()
  await Bun.write(join(fnd.dir, 'site.pem'), made)
  await secure.start()
  const link = await cli(secure, 'console', '--no-open')
  await using tab = await Tab.open(browser, link.stdout.trim())
  await tab.go('/cluster')
  await tab.sees('site.example', tab.card('Certificates'))
})
