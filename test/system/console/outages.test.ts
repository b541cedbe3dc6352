/** What the console shows while nodes hang. */

import { expect, test } from 'bun:test'
import type { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { startBrowser } from '../clients/browser.ts'
import { loginLink, source, startCluster, startScene } from './setup.ts'
import { Tab } from './tab.ts'

function freeze(node: Fnd): Disposable {
  node.process.kill('SIGSTOP')
  return { [Symbol.dispose]: () => void node.process.kill('SIGCONT') }
}

test('a hanging server is unknown while text is selected, and an action times out', async () => {
  await using scene = await startScene({})
  const { node, tab } = scene
  await tab.go('/cluster')
  await tab.sees(/^Up$/, tab.row('n1'))
  const other = new Tab(await tab.page.context().newPage(), new URL(tab.page.url()).origin)
  await other.page.goto(tab.page.url())
  await other.button('Drain: n1').click()
  await other.sees('No other node can take its load', other.dialog)
  await other.page.keyboard.press('Escape')
  await other.button('Add node').click()
  await tab.page.setViewportSize({ width: 360, height: 740 })
  await tab.page.getByRole('heading', { name: 'Nodes' }).selectText()
  await tab.sees('Updates wait while text is selected')
  {
    using _ = freeze(node)
    await other.submit()
    await other.sees('The action may have been carried out', other.dialog)
    await tab.sees(/^Unknown$/, tab.page.locator('.pulse'))
    await tab.sees(/^Unknown$/, tab.row('n1'))
    await tab.row('n1').getByText('Leader').waitFor({ state: 'detached' })
  }
  await tab.sees(/^Up$/, tab.row('n1'))
  await tab.sees(/^Leader$/, tab.row('n1'))
  expect(await tab.page.evaluate('getSelection().toString()')).toBe('Nodes')
  expect([...tab.problems, ...other.problems]).toEqual([])
}, 240_000)

test('the log gets the lines of a node that is back, and a reload outlasts an outage', async () => {
  await using browser = await startBrowser()
  await using cluster = await startCluster(['n1', 'n2', 'n3'])
  const node = cluster.node(0)
  const pay = await node.deploy('pay', { source: source(1) }, { app: 'shop' })
  await cluster.waitUntilConverged()
  await fetch(pay.url, { method: 'POST', body: 'early' })
  const logs = `${node.url}/fnd/v1/logs?grep=early`
  const headers = { authorization: `Bearer ${node.token}` }
  const line = await until(
    async () => (await fetch(logs, { headers })).text(),
    'the line is stored',
  )
  const holder = JSON.parse(line).node - 1
  const [viewer, third] = [cluster.node((holder + 1) % 3), cluster.node((holder + 2) % 3)]
  const tab = await Tab.open(browser, await loginLink(viewer))
  await tab.sees('Overview')
  {
    using _ = freeze(cluster.node(holder))
    await tab.go('/logs?search=early')
    await tab.sees(`No response from n${holder + 1}`)
  }
  await tab.sees('got early', tab.page.getByRole('listbox'))
  await tab.page.getByText('No response from').waitFor({ state: 'detached' })

  await cluster.waitUntilHealthy()
  const { token } = await viewer.api('POST', '/fnd/v1/tokens', { name: 'guest', role: 'read' })
  await tab.button('Sign out').click()
  await tab.signIn(token)
  await tab.go('/cluster')
  {
    using _holder = freeze(cluster.node(holder))
    await tab.sees(/fnd /, tab.card('Warnings'))
    using _third = freeze(third)
    await tab.sees('This node cannot confirm your token')
    await tab.page.reload()
    await tab.sees('The admin token still works')
  }
  await tab.card('Nodes').waitFor()
  expect(tab.problems).toEqual([])
}, 300_000)
