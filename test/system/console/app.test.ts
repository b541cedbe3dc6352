/** The pages of a web app with a worker and a database, on a single machine. */
import { afterAll, afterEach, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import type { Browser } from 'playwright-core'
import type { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { startBrowser } from '../clients/browser.ts'
import { databaseFiles, siteFiles } from './database.ts'
import { loginLink, startCluster } from './setup.ts'
import { Tab } from './tab.ts'

setDefaultTimeout(300_000)

let cluster: LocalCluster
let browser: Browser
let work: Workspace
let tab: Tab

beforeAll(async () => {
  browser = await startBrowser()
  cluster = await startCluster(['n1'])
  work = new Workspace(cluster.node(0), { ...databaseFiles, ...siteFiles })
  await work.ok('deploy db --app notes --name db --tcp 5432 --volume data --memory 256')
  await work.ok('deploy site --app notes --name web --host notes.example')
  tab = await Tab.open(browser, await loginLink(cluster.node(0)))
})
afterEach(() => expect(tab.problems.splice(0)).toEqual([]))
afterAll(async () => {
  work?.[Symbol.dispose]()
  await Promise.all([browser?.close(), cluster?.[Symbol.asyncDispose]()])
})

const statusOf = async (path: string) => (await fetch(`${cluster.node(0).url}/t/${path}`)).status

test("an app's page begins with its address, services and workers, also on a phone", async () => {
  await tab.go('/apps/notes')
  const services = tab.card('Services and workers')
  await tab.sees('notes.example', tab.card('Addresses').getByRole('link'))
  await tab.sees('mailer', services)
  expect([...(await tab.violations('light')), ...(await tab.violations('dark'))]).toEqual([])
  await tab.page.setViewportSize({ width: 390, height: 844 })
  const cards = await tab.page.locator('main .card h2').allTextContents()
  expect(cards.slice(0, 2)).toEqual(['Addresses', 'Services and workers'])
  expect(await tab.page.evaluate('document.documentElement.scrollWidth')).toBe(390)
  await tab.page.setViewportSize({ width: 1280, height: 720 })
})

test("a worker's link leads to its own lines, which name it", async () => {
  await tab.go('/apps/notes')
  await tab.card('Services and workers').getByRole('link', { name: 'mailer' }).click()
  await tab.sees('mailer.1 v1', tab.page.locator('.line', { hasText: 'waiting for mail' }))
  expect(await tab.page.getByText('listening').count()).toBe(0)
  await tab.sees('fnd logs notes/web --process mailer --follow')
})

test('a service is restarted, stopped and started from the page of its app', async () => {
  await work.ok('deploy site --app blog --name web --always-on')
  const instanceId = async () => (await work.json('fns show blog/web')).instances[0]?.id
  const first = await instanceId()
  await tab.go('/apps/blog')
  await tab.act('Restart blog/web', 'fnd restart blog/web', 'Restarted blog/web')
  expect([first, undefined]).not.toContain(await instanceId())
  await tab.act('Stop blog/web', 'fnd stop blog/web', 'Stopped blog/web')
  expect(await statusOf('blog/web/')).toBe(503)
  await tab.act('Start blog/web', 'fnd start blog/web', 'Started blog/web')
  expect(await statusOf('blog/web/')).toBe(200)
})

test('a stop or a restart first names a database that it would discard', async () => {
  await work.ok('deploy site --app wiki --name web')
  expect(await statusOf('wiki/web/save')).toBe(200)
  await tab.go('/functions/wiki/web')
  tab.expected = /status of 409/
  await tab.begin('Stop wiki/web')
  await tab.sees('pages.db', tab.dialog.getByRole('alert'))
  await tab.page.keyboard.press('Escape')
  await tab.begin('Restart wiki/web')
  await tab.sees('pages.db', tab.page.getByRole('dialog').getByRole('alert'))
  await tab.hasFocus(tab.button('Close'))
  await tab.button('Restart and discard').click()
  await tab.sees('Restarted wiki/web')
})

test("the overview and a database's page say that its data is only on this machine", async () => {
  await tab.go('/functions/notes/db')
  await tab.sees('fnd has no copy of this data outside this machine.')
  await tab.go('/')
  await tab.sees('fnd has no copy of the volume of notes/db outside this machine.')
})

test('the errors of a service are not its state, and a rollback withdraws them', async () => {
  await work.ok('deploy site --app shop --name web')
  await work.ok('deploy site --app shop --name web --config BROKEN=1')
  expect(await statusOf('shop/web/cart')).toBe(500)
  await tab.go('/apps/shop')
  await tab.revisit()
  await tab.sees(/^Up$/, tab.card('Services and functions'))
  await work.ok('rollback shop/web')
  await tab.revisit()
  await tab.sees(/^Up$|^Sleeping$/, tab.card('Services and functions'))
  const { items } = await cluster.node(0).api('GET', '/fnd/v1/top')
  const ranked = { function: 'shop/web', problem: null, errors: 1, withdrawn_errors: 1 }
  expect(items).toContainEqual(expect.objectContaining(ranked))
})
