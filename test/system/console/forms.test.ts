/** Forms and filters say what applies, and the pages fit a small phone. */
import { afterAll, afterEach, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { siteFiles } from './database.ts'
import { enqueue, loginLink, type Scene, source, startScene } from './setup.ts'

setDefaultTimeout(240_000)

let scene: Scene
let payId: string

beforeAll(async () => {
  scene = await startScene(siteFiles)
  const settings = { 'schedule.yearly': { cron: '@yearly' } }
  payId = (await scene.node.deploy('pay', { source: source(1) }, { app: 'shop', settings })).id
})
afterEach(async () => {
  await scene.tab.page.keyboard.press('Escape')
  expect(scene.tab.problems.splice(0)).toEqual([])
})
afterAll(() => scene?.[Symbol.asyncDispose]())

test('a second Enter copies a new token, and a used link keeps the session', async () => {
  const { tab, node } = scene
  await tab.go('/access')
  await tab.button('Create token').click()
  await tab.page.keyboard.type('guest')
  await tab.page.keyboard.press('Enter')
  await tab.hasFocus(tab.button('Copy token'))
  await tab.page.keyboard.press('Enter')
  await tab.sees('Store it now')
  await tab.button('Done').click()
  const link = await loginLink(node)
  await node.api('POST', '/fnd/v1/sessions', { code: link.replace(/.*=/, '') })
  await tab.page.goto(link)
  await tab.sees('This link was used or has expired. You are still signed in.')
  await tab.button('Dismiss').click()
  await tab.card('Health').waitFor()
})

test('settings name what they replace, cut or refuse', async () => {
  const { tab, node } = scene
  await node.api('PUT', `/v2/fns/${payId}`, { config: { LONG: 'x'.repeat(603) } })
  await node.api('PUT', `/fnd/v1/fns/${payId}/secrets`, { set: { KEY: 'one' } })
  await tab.go('/functions/shop/pay?tab=settings')
  await tab.sees('… (603 characters in all)')
  expect(await tab.card('Limits').textContent()).toContain('Max instancesNo limit')
  const secret = { Name: 'KEY ', Value: 'two' }
  await tab.act('Set secret', 'fnd secrets set shop/pay KEY', 'Set KEY', secret, ['KEY exists'])
  await tab.button('Edit limits').click()
  await tab.page.getByLabel('CPU cores').fill('0')
  await tab.sees('CPU cores must be from 0.001 to 1024')
})

test("a test request follows its trigger's methods and parameters", async () => {
  const { tab, node } = scene
  const image = await node.upload({ source: source(1) })
  const triggers = [
    { name: 't', type: 'http', source: '/orders/:id', annotations: { 'fnd.io/methods': ['POST'] } },
  ]
  await node.api('POST', '/fnd/v1/projects', {
    name: 'api',
    functions: [{ name: 'order', image, triggers }],
  })
  await tab.go('/functions/api/order?tab=test')
  await tab.sees('Replace :id in the path')
  expect(await tab.button('Send').isDisabled()).toBe(true)
  await tab.page.getByLabel('Path').fill('/orders/7')
  await tab.button('Send').click()
  await tab.sees('v1 POST', tab.card('Response'))
})

test('a queue without calls is paused, and a bulk change counts its calls', async () => {
  const { tab, node } = scene
  await tab.go('/queue?fn=shop/pay')
  await tab.act('Pause the queue of shop/pay', 'fnd calls pause shop/pay', 'Paused the queue')
  await tab.go('/queue')
  await tab.button('Resume the queue of shop/pay').waitFor()
  // The list has at most 100 calls on a page.
  await Promise.all(
    Array.from({ length: 120 }, () => enqueue(node, payId, 'a', { 'fnd-delay': '2h' })),
  )
  const id = await enqueue(node, payId, 'b', { 'fnd-delay': '2h' })
  await tab.go(`/queue/${id}`)
  await tab.sees(/^in (2 h|1 h 5\d min)$/, tab.card('Summary'))
  await tab.go('/queue?state=delayed')
  await tab.act('Cancel all', 'fnd calls cancel --state delayed', 'Cancelled: 121', {}, [
    'now 121 calls',
  ])
  await tab.go('/queue?fn=shop/typo')
  await tab.sees('No figures', tab.card('Depth'))
})

test('the fields of the log show the filter that applies', async () => {
  const { tab } = scene
  const field = (name: string) => tab.page.getByLabel(name, { exact: true })
  await tab.go('/logs?fn=shop/pay&since=2020-01-01T00:00:00Z&until=2021-01-01T00:00:00Z')
  await field('App').fill('other')
  await field('App').press('Enter')
  await tab.sees('There is no app named other')
  expect(await field('Service or function').inputValue()).toBe('')
  await field('Service or function').fill('shop/pay')
  await field('Service or function').press('Enter')
  await tab.button('Follow').click()
  await tab.sees(/^Live$/)
  expect([await field('App').inputValue(), await field('Until').inputValue()]).toEqual(['', ''])
})

test('a search finds the text that is shown, without its colours', async () => {
  const { tab, node } = scene
  const body = '\x1b[31mERROR\x1b[0m payment 10%\r90%'
  await fetch(`${node.url}/t/shop/pay`, { method: 'POST', body })
  await tab.go('/logs?search=ERROR payment')
  await tab.sees('got ERROR payment 10%↵90%', tab.page.getByRole('listbox'))
  await tab.go('/logs?search=31m')
  await tab.sees('No lines match')
})

test("a long name and the years of @yearly leave room for a schedule's buttons", async () => {
  const { tab, node } = scene
  const name = 'a-function-with-a-name-that-is-too-long-for-one-row-of-its-column'
  const settings = { 'schedule.yearly': { cron: '@yearly' } }
  await node.deploy(name, { source: source(1) }, { app: 'shop', settings })
  await tab.page.setViewportSize({ width: 1280, height: 720 })
  await tab.go('/schedules')
  await tab.sees(`Jan 1, ${new Date().getUTCFullYear() + 2}, 00:00`, tab.row(name))
  const table = tab.page.locator('.table')
  expect(await table.evaluate(one => one.scrollWidth - one.clientWidth)).toBe(0)
})

test('at 320 px nothing scrolls sideways or overlaps, and problems come first', async () => {
  const { tab, work } = scene
  const name = 'a-service-with-a-name-that-is-too-long-for-a-small-phone'
  await work.ok(`deploy site --app notes --name ${name} --volume data`)
  await tab.page.setViewportSize({ width: 320, height: 640 })
  const page = `/functions/notes/${name}`
  const pages = [
    page,
    `${page}?tab=versions`,
    `${page}?tab=volume`,
    '/apps/notes',
    '/apps/notes?tab=deploys',
  ]
  for (const view of [...pages, '/functions', '/queue', '/schedules', '/cluster', '/logs', '/']) {
    await tab.go(view)
    const tooWide =
      await tab.page.evaluate(`[...document.querySelectorAll('html, .table, .sidebar nav a')]
      .filter(one => one.scrollWidth > one.clientWidth).map(one => one.className || one.tagName)`)
    expect(tooWide, view).toEqual([])
  }
  const topOf = async (card: string) => (await tab.card(card).boundingBox())?.y ?? Number.NaN
  expect(await topOf('Needs attention')).toBeLessThan(await topOf('Calls'))
})
