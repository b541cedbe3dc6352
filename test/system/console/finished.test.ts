import { expect, test } from 'bun:test'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { startBrowser } from '../clients/browser.ts'
import { Daemon } from '../docker/daemon.ts'
import { makeServiceImage } from '../docker/service-images.ts'
import { loginLink } from './setup.ts'
import { Tab } from './tab.ts'

test('a finished service is shown as finished, and Start runs it again', async () => {
  await using daemon = await Daemon.start({ bridge: true })
  await makeServiceImage(daemon.docker, 'httpd', 'box:1')
  await using fnd = await Fnd.start({ DOCKER_HOST: daemon.host, FND_NETWORK_POOL_SIZE: '0' })
  using work = new Workspace(fnd, {
    'compose.yaml': `name: shop
services:
  seed: {image: "box:1", command: echo @seeded}
  worker: {image: "box:1", command: sleep 999}`,
  })
  await work.ok('deploy compose.yaml')
  await using browser = await startBrowser()
  const tab = await Tab.open(browser, await loginLink(fnd))
  const main = tab.page.locator('main')
  await tab.sees('Nothing needs attention')
  await tab.go('/apps')
  await tab.sees(/^Up$/, tab.row('shop'))
  for (const path of ['/functions', '/apps/shop', '/functions/shop/seed']) {
    await tab.go(path)
    await tab.revisit()
    await tab.sees(/^Finished$/, main)
    expect(await main.locator('.bad, .warn').allTextContents()).toEqual([])
  }
  expect(await tab.button('Restart shop/seed').count()).toBe(0)
  expect(tab.problems).toEqual([])

  await tab.button('Start shop/seed').click()
  await tab.button('Start').click()
  const hasRunTwice = async (): Promise<boolean> =>
    (await work.ok('logs shop/seed')).match(/@seeded/g)?.length === 2
  await until(hasRunTwice, 'the seed has run again', 60_000)
  await fnd.stop()
}, 300_000)
