/** The cluster's page while Pebble refuses and issues a certificate. */
import { expect, test } from 'bun:test'
import { Fnd } from '../../e2e/fnd.ts'
import { freePort } from '../../launcher.ts'
import { cli } from '../../tls/clients.ts'
import { until } from '../../until.ts'
import { startBrowser } from '../clients/browser.ts'
import { startPebble } from '../tls/pebble.ts'
import { Tab } from './tab.ts'

test('a failing order is shown with its cause and remedy, and then its certificate', async () => {
  const httpPort = await freePort()
  await using pebble = await startPebble(httpPort)
  // Nothing listens at this address, so the CA cannot fetch the challenge.
  await pebble.setRecord('fn.test', '127.0.0.2')
  await using node = await Fnd.start({
    ...pebble.env,
    FND_ACME: 'fn.test',
    FND_REDIRECT_LISTEN: `127.0.0.1:${httpPort}`,
  })
  const run = (...words: string[]) => cli({ FND_DATA: node.dataDir }, ...words)
  // On loopback the console needs no certificate.
  const [link = ''] = /http:\S+/.exec((await run('console', '--no-open')).out) ?? []
  await until(async () => /refused/.test((await run('certs')).out), 'the order has failed')
  await using browser = await startBrowser()
  await using tab = await Tab.open(browser, link)
  await tab.go('/cluster')
  const card = tab.card('Certificates')
  await tab.sees(/^Failing$/, card)
  await tab.sees('connection refused', card)
  await tab.sees('fnd certs renew fn.test', card)

  await pebble.setRecord('fn.test')
  expect((await run('certs', 'renew', 'fn.test')).code).toBe(0)
  await until(async () => !/not issued/.test((await run('certs')).out), 'it is issued')
  await tab.revisit()
  await tab.sees(/^Active$/, card)
  await tab.sees(/^in \d+ days$/, card)
  expect(await card.textContent()).not.toContain('refused')
}, 240_000)
