/** Follows alerts.md, in real time. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { until } from '../../until.ts'
import { Receiver } from '../../webhook/receiver.ts'
import { Page } from './page.ts'
import { Reader, recipeMs, startServer, waitMs } from './reader.ts'

setDefaultTimeout(recipeMs)

test('the channel hears of an outage, of its end, and of an unhealthy service', async () => {
  const page = new Page('alerts')
  await using chat = new Receiver()
  const hears = (pattern: RegExp) =>
    until(() => chat.messages.some(({ text }) => pattern.test(text)), String(pattern), waitMs)
  let status = 200
  using database = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch: () => new Response('', { status }),
  })
  await using server = await startServer({})
  const reader = new Reader(server)
  reader.write({
    'web/Procfile': 'web: node server.js',
    'web/server.js': `Bun.serve({
      routes: { '/': new Response('up'), '/healthz': () => fetch('${database.url}') },
    })`,
  })
  await reader.run(`fnd apps create shop --allow-host ${database.port}`)
  await reader.run('fnd deploy web --app shop --name web')

  const hook = { 'https://chat.example.com/hooks/abc': chat.url }
  await reader.run(page.take('Connect a channel', hook))
  await hears(/This is a test/)
  await reader.run(page.take('Say what healthy means'))
  status = 500

  await reader.run(page.take('Try an outage'))
  await hears(/Warning \(service-down\).*drill\/web.*\nHint: /)
  await reader.waitFor('fnd webhook', /drill\/web/)
  expect(await reader.run(page.take('Try an outage'))).toMatch(/service-down/)
  await hears(/Resolved \(service-down\).*drill\/web/)
  await hears(/Warning \(service-down\).*shop\/web/)

  const probe = page.take('Watch the server from outside')
  await reader.run(probe)
  await server.fnd.stop()
  await reader.run(`! ${probe}`)
  page.expectAllUsed()
})
