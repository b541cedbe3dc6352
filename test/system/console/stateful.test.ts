/** The pages of services that hold state, seen from another node than the one that runs them. */

import { afterAll, afterEach, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { once } from 'node:events'
import type { Socket } from 'node:net'
import type { Browser } from 'playwright-core'
import type { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import type { Fnd } from '../../e2e/fnd.ts'
import { open } from '../../ports/tcp-client.ts'
import { startBrowser } from '../clients/browser.ts'
import { runSteps, storyMs } from '../story.ts'
import { databaseFiles } from './database.ts'
import { loginLink, startCluster } from './setup.ts'
import { Tab } from './tab.ts'

setDefaultTimeout(300_000)

const files = {
  ...databaseFiles,
  'blog/Procfile': 'web: node blog.js',
  'blog/blog.js': "Bun.serve({ fetch: () => new Response('blog') })",
  'jobs/Procfile': 'worker: node jobs.js',
  'jobs/jobs.js': 'setInterval(() => {}, 1000)',
  'pay.js': "export default () => { console.error('card declined'); return 'paid' }",
}

let cluster: LocalCluster
let browser: Browser
let node: Fnd
let work: Workspace
let tab: Tab
let address: string

beforeAll(async () => {
  browser = await startBrowser()
  cluster = await startCluster(['n1', 'n2', 'n3'])
  node = cluster.node(0)
  work = new Workspace(node, files)
  await work.ok('deploy db --app shop --name db --tcp 5432 --volume data --memory 256')
  await work.ok('volumes move shop/db n2')
  address = (await work.json('fns show shop/db')).tcp[0].address
  tab = await Tab.open(browser, await loginLink(node))
})
afterEach(() => expect(tab.problems.splice(0)).toEqual([]))
afterAll(async () => {
  work?.[Symbol.dispose]()
  await Promise.all([browser?.close(), cluster?.[Symbol.asyncDispose]()])
})

const figureOf = (name: string) =>
  tab.card('Service').locator(`div:has(> dt:text-is("${name}")) > dd`)
const figureNames = () => tab.card('Service').locator('dt').allTextContents()

async function connect(): Promise<Socket> {
  const socket = open(address).on('error', () => undefined)
  await once(socket, 'data')
  return socket
}

async function visit(hash: string): Promise<void> {
  await tab.go(hash)
  await tab.revisit()
}

/** A database's page has its address and figures, and nothing about calls. */
async function showFigures(): Promise<void> {
  const clients = [await connect(), await connect()]
  await work.ok('volumes snapshot shop/db')
  await visit('/functions/shop/db')
  await tab.sees(address, tab.card('Private addresses'))
  expect(await tab.page.locator('main .card code').first().textContent()).toBe('db:5432')
  expect(await tab.page.getByText('outside this machine').count()).toBe(0)
  await tab.sees(/^\$\{tcp:db:5432\}$/, tab.card('Private addresses'))
  await tab.sees(/^2$/, figureOf('Connections'))
  await tab.sees(/^([5-9]\d|1\d\d) of 256 MiB$/, figureOf('Memory'))
  await tab.sees(/^0$/, figureOf('Restarts'))
  await tab.sees(/just now|ago/, figureOf('Last snapshot'))
  await tab.sees('n2', tab.card('Instances'))
  const absent = [
    ...['Calls', 'Errors', 'Latency', 'Addresses'].map(name => tab.card(name)),
    ...['Test', 'Queue'].map(name => tab.page.locator('main').getByRole('link', { name })),
    tab.page.getByText('POST'),
    tab.page.getByRole('navigation', { name: 'Range' }),
  ]
  for (const part of absent) expect(await part.count(), String(part)).toBe(0)
  expect([...(await tab.violations('light')), ...(await tab.violations('dark'))]).toEqual([])
  await tab.page.setViewportSize({ width: 360, height: 740 })
  expect(await tab.page.evaluate('document.documentElement.scrollWidth')).toBe(360)
  await tab.page.setViewportSize({ width: 1280, height: 720 })
  for (const client of clients) client.destroy()
  await tab.sees(/^0$/, figureOf('Connections'))
}

/** A crash counts as a restart, and a restart by command does not. */
async function countRestarts(): Promise<void> {
  await work.ok('restart shop/db')
  const client = await connect()
  client.write('crash')
  await tab.sees(/^1$/, figureOf('Restarts'))
  await tab.sees(/It last ended .*3/, tab.card('Service'))
  client.destroy()
}

test(
  "a database's page shows its figures, and counts its crashes",
  async () => {
    await runSteps([showFigures, countRestarts])
  },
  storyMs,
)

test('a change that restarts the database names it, and needs a second click', async () => {
  await visit('/apps/shop?tab=storage')
  await tab.button('Enable Redis').click()
  await tab.button('Enable').click()
  await tab.sees('This restarts the database shop/db')
  expect(await work.json('redis info shop')).toMatchObject({ enabled: false })
  await tab.hasFocus(tab.button('Close'))
  await tab.button('Enable and restart').click()
  await tab.sees('Enabled Redis')
  expect(await work.json('redis info shop')).toMatchObject({ enabled: true })
  expect(tab.problems.splice(0)).toEqual([expect.stringContaining('status of 409')])
})

test("stderr is marked for a function's handler, and not for a service", async () => {
  await work.ok('deploy pay.js --app shop --name pay --min-instances 1')
  await work.get('/t/shop/pay')
  const marked = tab.page.locator('.stderr')
  await visit('/functions/shop/db')
  await tab.sees('database system is ready', tab.card('Recent output'))
  expect(await marked.count()).toBe(0)
  await visit('/logs?app=shop')
  await tab.sees('database system is ready')
  await tab.sees('card declined', marked)
  expect(await marked.filter({ hasText: 'LOG:' }).count()).toBe(0)
})

/** A service that also serves HTTP, or has only a volume, keeps its calls. */
async function showCalls(): Promise<void> {
  await work.ok('deploy db --app shop --name admin --tcp 5432 --volume data --config PAGE=1')
  await work.ok('deploy blog --app shop --name blog --volume data --always-on')
  await visit('/functions/shop/admin')
  for (const name of ['Private addresses', 'Addresses', 'Calls']) await tab.card(name).waitFor()
  await visit('/functions/shop/blog')
  for (const name of ['Addresses', 'Calls']) await tab.card(name).waitFor()
  await figureOf('Restarts').waitFor()
  expect(await figureNames()).toEqual(['State', 'Memory', 'Restarts', 'Last snapshot'])
  expect(await tab.card('Private addresses').count()).toBe(0)
}

/** The list has the memory in use beside the limit, also of workers. */
async function listMemory(): Promise<void> {
  await work.ok('deploy jobs --app shop --name jobs --memory 200')
  await work.ok('stop shop/blog')
  await visit('/functions')
  await tab.sees(/^([5-9]\d|1\d\d) of 256 MiB$/, tab.row('shop/db'))
  await tab.sees(/^\d+ of 200 MiB$/, tab.row('shop/jobs'))
  await tab.sees(/^– of 512 MiB$/, tab.row('shop/blog'))
}

test(
  'services of other kinds show their calls and their memory',
  async () => {
    await runSteps([showCalls, listMemory])
  },
  storyMs,
)

test("a token of another app learns nothing of a function's memory", async () => {
  await work.ok('apps create other')
  const { id } = await work.json('fns show shop/db')
  const scope = { name: 'other', role: 'read', app: 'other' }
  const { token } = await node.api('POST', '/fnd/v1/tokens', scope)
  const ask = (ids: string) =>
    fetch(`${node.url}/fnd/v1/memory-use?fn_ids=${ids}`, {
      headers: { authorization: `Bearer ${token}` },
    })
  expect(await (await ask(id)).json()).toEqual({ items: [] })
  expect((await ask(Array.from({ length: 101 }, (_, at) => at).join())).status).toBe(400)
})
