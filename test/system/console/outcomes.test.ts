/** Actions are followed to their outcome, and pages show what serves. */

import { afterAll, afterEach, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { until } from '../../until.ts'
import { type Scene, startScene } from './setup.ts'
import { Tab } from './tab.ts'

const files = {
  'site/Procfile': 'web: node site.js\nmailer: test -z "$CRASH" && exec sleep 100000',
  'site/site.js': `const { NEEDS, SCHEMA, SLOW, TEXT, STATUS } = process.env
    if (NEEDS === 'old' && SCHEMA === 'new') { console.error('no such table'); process.exit(7) }
    const server = require('http').createServer(({ url }, response) =>
      response.writeHead(url === '/cart' ? Number(STATUS ?? 200) : 200).end(TEXT))
    setTimeout(() => server.listen(process.env.PORT), SLOW ? 3000 : 0)`,
}

setDefaultTimeout(240_000)

let scene: Scene

beforeAll(async () => {
  scene = await startScene(files)
})
afterEach(async () => {
  await scene.tab.page.keyboard.press('Escape')
  expect(scene.tab.problems.splice(0)).toEqual([])
})
afterAll(() => scene?.[Symbol.asyncDispose]())

const visit = (path: string): Promise<Response> => fetch(`${scene.node.url}/t/${path}`)

test('a rollback that does not start fails, and the page shows what serves', async () => {
  const { tab, work } = scene
  await work.ok('deploy site --app shop --name web --config NEEDS=old')
  await work.ok('deploy site --app shop --name web --config NEEDS=any --config TEXT=two')
  await work.ok('config set shop SCHEMA=new')
  await visit('shop/web/')
  await tab.go('/functions/shop/web?tab=versions')
  await tab.begin('Roll back to v1')
  await tab.sees(/does not start with this change.*no such table/s, tab.dialog.getByRole('alert'))
  expect(await tab.page.getByText('now gets all calls').count()).toBe(0)
  await tab.button('Done').click()
  expect(await (await visit('shop/web/')).text()).toBe('two')
  await tab.sees('Stored, but does not start', tab.row('v1'))
  await tab.sees('Still serves', tab.row('v2'))
  await tab.sees('100%', tab.row('v2'))
  await tab.sees(/^0%$/, tab.row('v1'))
  await tab.sees('Change failed', tab.page.locator('.pulse'))
  await tab.go('/functions')
  await tab.sees('Change failed', tab.row('shop/web'))
  await tab.go('/functions/shop/web?tab=versions')
  await tab.act('Promote v2', 'fnd traffic shop/web v2=100%', 'v2 now gets all calls')
  await tab.sees('Current', tab.row('v2'))
})

test('a variable that ends a worker is reported, also after the dialog is closed', async () => {
  const { tab, work } = scene
  await work.ok('deploy site --app mail --name web --config SLOW=1')
  await tab.go('/apps/mail?tab=settings')
  await tab.begin('Set variable', { Name: 'CRASH ', Value: '1' })
  await tab.sees('Working…')
  await tab.page.keyboard.press('Escape')
  await tab.sees('mail/web does not start with this change', tab.page.locator('.report'))
  await tab.button('Dismiss').click()
  await tab.sees('The last change of mail/web has failed', tab.page.locator('main'))
  await tab.act('Remove variable CRASH', 'fnd config unset mail CRASH', 'Removed CRASH')
  await tab.page.getByText('has failed').waitFor({ state: 'detached' })
})

test("the server's warnings stay in the dialog", async () => {
  const { tab, node } = scene
  await node.deploy('job', { source: 'export default () => ""' }, { app: 'warned' })
  await tab.go('/functions/warned/job?tab=settings')
  await tab.begin('Set variable', { Name: 'DB', Value: `\${tcp:absent:5432}` })
  await tab.button('Done').waitFor()
  await tab.sees('absent', tab.dialog.locator('.notice.warn'))
})

test('workers are scaled, a snapshot is taken, and the app goes back to a release', async () => {
  const { tab, work } = scene
  await work.ok('deploy site --app blog --name web --volume data --config TEXT=one')
  await tab.go('/functions/blog/web')
  tab.expected = /status of (400|409)/
  await tab.begin('Scale workers', { mailer: '99999' })
  await tab.sees('processes', tab.dialog.getByRole('alert'))
  await tab.page.keyboard.press('Escape')
  await tab.act('Scale workers', 'fnd fns scale blog/web mailer=2', 'set to run mailer=2', {
    mailer: '2',
  })
  await tab.sees('mailer: 2 of 2 running')
  await tab.go('/functions/blog/web?tab=volume')
  await tab.act('Take snapshot', 'fnd volumes snapshot blog/web', 'Took snapshot')
  await tab.sees('manual', tab.card('Snapshots'))

  const [{ number }] = await work.json('versions blog')
  await work.ok('config set blog/web TEXT=two')
  await tab.go('/apps/blog?tab=deploys')
  await tab.button(`Roll back to release ${number}`).click()
  await tab.sees('TEXT', tab.dialog.getByRole('listitem'))
  await work.ok('config set blog/web TEXT=three')
  await tab.submit()
  await tab.dialog.getByRole('alert').waitFor()
  expect(await (await visit('blog/web/')).text()).toBe('three')
  await tab.page.keyboard.press('Escape')
  await tab.act(
    `Roll back to release ${number}`,
    `fnd rollback blog --to ${number}`,
    'Rolled back blog',
  )
  expect(await (await visit('blog/web/')).text()).toBe('one')
})

test('a service that mostly responds with 5xx is a warning until it is repaired', async () => {
  const { tab, work } = scene
  await work.ok('deploy site --app cart --name web --config STATUS=500')
  for (let at = 0; at < 25; at++) expect((await visit('cart/web/cart')).status).toBe(500)
  expect(await work.ok('status')).toMatch(/cart\/web has responded.*5xx \[service-errors\]/)
  await tab.go('/functions')
  await tab.sees(/^Unhealthy$/, tab.row('cart/web'))
  const reader = await scene.node.api('POST', '/fnd/v1/tokens', {
    name: 'r',
    role: 'read',
    app: 'cart',
  })
  await using own = await Tab.open(scene.browser, tab.page.url())
  await own.signIn(reader.token)
  await own.sees(/^Unhealthy$/, own.row('cart/web'))
  await own.go('/functions/cart/web')
  await own.sees('needs the role deploy. Your token has the role read.')
  await work.ok('config set cart/web STATUS=200')
  await until(async () => !(await work.ok('status')).includes('service-errors'), 'it has ended')
  await tab.sees(/^Up$/, tab.row('cart/web'))
})
