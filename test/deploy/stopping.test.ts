/** What happens to running work when its node gets SIGTERM. */
import { expect, test } from 'bun:test'
import { LocalCluster } from '../cluster-e2e/local-cluster.ts'
import { Fnd } from '../e2e/fnd.ts'
import { Gates } from '../e2e/gates.ts'
import { shared } from '../shared.ts'
import { Workspace } from './workspace.ts'

/** Longer than a test may take, so that waiting for the timeout fails it. */
const patient = { FND_DRAIN_TIMEOUT: '1h' }
const gates = shared(new Gates())

const program = `
const pass = path => fetch('${gates.url}' + path)
async function work(name) {
  await pass(name)
  const url = process.env.FND_URL + '/t/shop/web/'
  await pass(name + '/' + (await (await fetch(url, { keepalive: false })).text()))
}
if (process.env.BROKEN) process.exit(1)
const [, , role] = process.argv
if (role === 'release') await work('release')
else if (role === 'worker') {
  process.on('SIGTERM', () => work('worker').then(() => process.exit()))
  await pass('idle')
} else {
  const { createServer } = await import('node:http')
  createServer(async ({ url, method }, response) => {
    if (url === '/') return response.end('sibling')
    response.writeHead(200, { 'content-type': 'text/event-stream' }).write('first ')
    if (method === 'POST') await work('call').then(() => response.end('last'))
  }).listen(process.env.PORT)
}`

test('work finishes and reaches FND_URL, while event streams end at once', async () => {
  await using fnd = await Fnd.start(patient)
  const bytes = 24 * 2 ** 20
  using work = new Workspace(fnd, {
    'web/main.mjs': program,
    'web/Procfile': 'web: node main.mjs\nworker: node main.mjs worker',
    'db/main.mjs': program,
    'db/Procfile': 'web: node main.mjs\nrelease: node main.mjs release',
    'plain/main.mjs': program,
    'plain/Procfile': 'web: node main.mjs',
    'site/index.html': 'home',
    'site/film.mp4': new Uint8Array(bytes),
  })
  await work.ok('deploy web --app shop --name web --memory 128 --timeout 300 --stop-timeout 300')
  await work.ok('deploy plain --app shop --name plain --memory 128')
  await work.get('/t/shop/plain/')
  await work.ok('deploy site --app shop --name site')
  const deploy = work.run('deploy db --app shop --name db --memory 128')
  await Promise.all([gates.reached('idle'), gates.reached('release')])
  const events = await fetch(`${fnd.url}/t/shop/web/events`)
  const answer = await fetch(`${fnd.url}/t/shop/web/events`, { method: 'POST' })
  const download = await fetch(`${fnd.url}/t/shop/site/film.mp4`)
  const logs = await fetch(`${fnd.url}/fnd/v1/logs?follow=1`, {
    headers: { authorization: `Bearer ${fnd.token}` },
  })
  expect(logs.status).toBe(200)

  const stopped = fnd.stop()
  expect(await events.text()).toBe('first ')
  expect(await work.fails('config set shop/plain BROKEN=1')).toMatch(/^1 /)
  expect(await work.get('/t/shop/plain/')).toBe('sibling')
  expect(await work.fails('deploy db --app late --memory 128')).toContain('its node is stopping')
  for (const name of ['call', 'release', 'worker']) {
    for (const path of [name, `${name}/sibling`]) (await gates.reached(path))()
    if (name === 'release') expect(await deploy).toMatchObject({ code: 0 })
  }
  expect(await answer.text()).toBe('first last')
  expect((await download.bytes()).length).toBe(bytes)
  expect(await stopped).toBe(0)
}, 180_000)

test('a forwarded event stream ends when either of its nodes stops', async () => {
  await using cluster = await LocalCluster.start(3, patient)
  using work = new Workspace(cluster.node(0), {
    'main.mjs': program,
    Procfile: 'web: node main.mjs',
  })
  // The volume keeps the instance on one node.
  await work.ok('deploy . --app shop --name web --timeout 300 --volume data')
  const streams = await Promise.all(
    cluster.nodes.map(async node => {
      const response = await fetch(`${node.url}/t/shop/web/events`)
      const { calls_running: calls } = await node.api('GET', '/fnd/v1/status')
      return { node, response, isHome: calls > 0 }
    }),
  )
  const [entry, other] = streams.filter(({ isHome }) => !isHome)
  expect(await entry?.node.stop()).toBe(0)
  expect(await entry?.response.text()).toBe('first ')
  await entry?.node.start()
  expect(await streams.find(({ isHome }) => isHome)?.node.stop()).toBe(0)
  expect(await other?.response.text()).toBe('first ')
}, 180_000)

/** From its second start on, it never listens. It reports its stop a second after the signal. */
const database = `
import { existsSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
if (existsSync('data/used')) {
  process.on('SIGTERM', () => {
    setTimeout(() => fetch('${gates.url}stopped').then(() => process.exit()), 1000)
  })
  await fetch('${gates.url}recovering')
}
createServer(({ url }, response) => {
  if (url === '/use') writeFileSync('data/used', '')
  response.end()
}).listen(process.env.PORT)`

test('a database that is still starting gets its stop timeout', async () => {
  await using fnd = await Fnd.start(patient)
  using work = new Workspace(fnd, { 'main.mjs': database, Procfile: 'web: node main.mjs' })
  const settings = '--memory 128 --volume data --min-instances 1 --stop-timeout 300'
  await work.ok(`deploy . --app shop --name db ${settings}`)
  await work.get('/t/shop/db/use')
  await fnd.stop()
  await fnd.start()
  await gates.reached('recovering')
  const stopped = fnd.stop()
  const release = await gates.reached('stopped')
  release()
  expect(await stopped).toBe(0)
}, 180_000)
