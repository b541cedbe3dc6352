/** The log of workers on three nodes, while one of the nodes is lost. */
import { expect, test } from 'bun:test'
import { Workspace } from '../../deploy/workspace.ts'
import { startBrowser } from '../clients/browser.ts'
import { loginLink, startCluster } from './setup.ts'
import { Tab } from './tab.ts'

test('lines name their node, and the page and its download say which node is lacking', async () => {
  await using browser = await startBrowser()
  await using cluster = await startCluster(['n1', 'n2', 'n3'])
  using work = new Workspace(cluster.node(0), { Procfile: 'worker: echo hello; exec sleep 100000' })
  await using tab = await Tab.open(browser, await loginLink(cluster.node(0)))
  await tab.go('/logs?search=hello')
  await tab.sees('No lines match')
  await work.ok('deploy . --app shop --name mail --no-check --no-wait')
  await work.ok('fns scale shop/mail worker=3')
  const nodes = tab.page.getByRole('option').locator('.node')
  for (const name of ['n1', 'n2', 'n3']) await tab.sees(name, nodes)

  await cluster.node(2).stop('SIGKILL')
  await tab.sees('No response from n3')
  await tab.begin('Download')
  await tab.sees('node 3 did not respond')
  await tab.page.reload()
  await tab.sees('No response from n3')
  await tab.sees('n2', nodes)
  expect(await nodes.allTextContents()).not.toContain('n3')
}, 300_000)
