/** The name of a replica group, for processes and for containers. */
import { expect, test } from 'bun:test'
import { privateAddressOf } from '../../../src/model/network/private-ports.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { groupProject } from '../../ports/group-project.ts'
import { until } from '../../until.ts'
import { startBrowser } from '../clients/browser.ts'
import { loginLink } from '../console/setup.ts'
import { Tab } from '../console/tab.ts'
import { Daemon } from '../docker/daemon.ts'
import { makeServiceImage } from '../docker/service-images.ts'

/** Responds with the greeting of the address in the request's body, or with an error code. */
const dialler = `export default { async fetch(request) {
  const address = await request.json()
  return new Response(await new Promise(done =>
    require('net').connect(address).on('data', done).on('error', ({ code }) => done(code)).end()))
} }`

test('only its own app reaches a group of processes, and the console shows it', async () => {
  await using fnd = await Fnd.start()
  using user = new Workspace(fnd, { ...groupProject, 'dial.js': dialler })
  await user.ok('deploy .')
  for (const app of ['shop', 'other']) await user.ok(`deploy dial.js --app ${app}`)
  const dial = (app: string, address: object): Promise<string> =>
    user.get(`/t/${app}/dial`, { method: 'POST', body: JSON.stringify(address) })
  expect(await dial('shop', { host: 'db', port: 5432 })).toBe('a')
  expect(await dial('shop', { host: 'db', port: 8008 })).toBe('ECONNREFUSED')
  const address = privateAddressOf(await fnd.appId('shop'), { fnName: 'db', port: 5432 })
  expect([await dial('shop', address), await dial('other', address)]).toEqual(['a', 'ECONNREFUSED'])

  await user.ok('stop shop/c')
  await using browser = await startBrowser()
  const tab = await Tab.open(browser, await loginLink(fnd))
  await tab.go('/apps/shop')
  await tab.sees('Replica groups')
  const cells = await tab.row('a, b, c').locator('td').allTextContents()
  expect(cells).toEqual(['shop/db', 'a', 'a, b, c', 'c'])
  expect(tab.problems).toEqual([])
}, 300_000)

const memberOf = (name: string): string => `
  ${name}:
    image: box:1
    command: sh -c 'echo ${name} > /data/name; httpd -p 8008 -h /data; exec httpd -f -p 7000 -h /data'
    volumes: [/data]
    x-fnd: { replica_group: db, primary_check: ':8008/primary' }`

test('in a Compose stack, the name has the open ports of the primary', async () => {
  await using daemon = await Daemon.start({ bridge: true })
  await makeServiceImage(daemon.docker, 'httpd', 'box:1')
  await using fnd = await Fnd.start({ DOCKER_HOST: daemon.host, FND_NETWORK_POOL_SIZE: '0' })
  using user = new Workspace(fnd, {
    'compose.yaml': `name: shop\nservices:${memberOf('a')}${memberOf('b')}`,
  })
  await user.ok('deploy compose.yaml')
  const get = async (port: number): Promise<string> => {
    const { stdout, stderr } = await user.run(`exec shop/a -- wget -qO- http://db:${port}/name`)
    return stdout.trim() || stderr
  }
  expect(await get(7000)).toContain('Connection refused')
  await user.ok('exec shop/b -- touch /data/primary')
  expect(await get(7000)).toBe('b')
  expect(await get(7001)).toContain('Connection refused')
  await user.ok('exec shop/b -- rm /data/primary')
  await user.ok('exec shop/a -- touch /data/primary')
  await until(async () => (await get(7000)) === 'a', 'the name leads to the new primary')
  await fnd.stop()
}, 300_000)
