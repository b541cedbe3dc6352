/** The pages of a service that runs in a container. */
import { expect, test } from 'bun:test'
import { sharedWorkspace } from '../../deploy/workspace.ts'
import { startBrowser } from '../clients/browser.ts'
import { makeServiceImage } from '../docker/service-images.ts'
import { sharedDockerNode } from '../docker/shared.ts'
import { loginLink } from './setup.ts'
import { Tab } from './tab.ts'

const start = 'test -z "$CRASH" || { echo no licence >&2; exit 3; }; echo ready'
const { daemon, fnd } = await sharedDockerNode(docker =>
  makeServiceImage(docker, 'httpd', 'site', [`CMD ${start}; exec httpd -f -p $PORT -h /www`]),
)
const work = sharedWorkspace(fnd)

test('a container is shown, fails a change, and is stopped and started', async () => {
  const flags = '--pull never --mode service --app shop --name web'
  const { fn_id } = await work.json(`deploy --image site ${flags}`)
  await using browser = await startBrowser()
  const link = await loginLink(fnd)
  await using tab = new Tab(await browser.newPage(), new URL(link).origin)
  // Chromium aborts its own requests whenever a container adds a network interface.
  await tab.page.route('**', route =>
    route
      .fetch()
      .then(response => route.fulfill({ response }))
      .catch(() => route.abort().catch(() => undefined)),
  )
  await tab.page.goto(link)
  expect(await work.get('/t/shop/web/index.html')).toBe('hello from httpd')
  await tab.go('/functions/shop/web')
  await tab.sees('ready', tab.card('Recent output'))
  await tab.sees(/of 512 MiB/, tab.card('Instances'))
  await tab.go('/functions/shop/web?tab=settings')
  await tab.sees('site', tab.card('Settings'))
  await tab.begin('Set variable', { Name: 'CRASH', Value: '1' })
  await tab.sees(/does not start with this change.*no licence/s, tab.dialog.getByRole('alert'))
  await tab.button('Done').click()
  await tab.sees('The last change of shop/web has failed')
  expect(await work.get('/t/shop/web/index.html')).toBe('hello from httpd')
  await tab.act('Remove variable CRASH', 'fnd config unset shop/web CRASH', 'Removed CRASH')

  await tab.go('/functions/shop/web')
  await tab.act('Stop shop/web', 'fnd stop shop/web', 'Stopped shop/web')
  const running = async () =>
    (await daemon.containersOf(fn_id)).filter(one => one.State === 'running')
  expect(await running()).toEqual([])
  await tab.sees('It is stopped', tab.card('Instances'))
  await tab.act('Start shop/web', 'fnd start shop/web', 'Started shop/web')
  expect(await running()).toHaveLength(1)
}, 300_000)
