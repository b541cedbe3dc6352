/** The webhook of a real cluster, in real time. */

import { expect, test } from 'bun:test'
import type { Message } from '../../../src/webhook/message.ts'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { Receiver } from '../../webhook/receiver.ts'

test.concurrent('the loss and the return of the quorum are each reported once', async () => {
  await using receiver = new Receiver()
  await using cluster = await LocalCluster.start(3)
  const events = () => receiver.events.filter(event => event.endsWith('no-quorum'))
  await cluster.node(2).api('PUT', '/fnd/v1/webhook', { url: receiver.url })
  const lost = cluster.nodes.slice(0, 2)
  await Promise.all(lost.map(node => node.stop('SIGKILL')))
  await until(() => events().length > 0, 'the loss is reported', 120_000)
  await cluster.node(2).stop()
  await Promise.all(cluster.nodes.map(node => node.start()))
  await until(() => events().length > 1, 'the return is reported', 180_000)
  expect(events()).toEqual(['+no-quorum', '-no-quorum'])
}, 360_000)

test.concurrent('a service that responds with 5xx is reported', async () => {
  await using receiver = new Receiver()
  await using fnd = await Fnd.start()
  using work = new Workspace(fnd, {
    Procfile: 'web: node web.js',
    'web.js': `require('http').createServer(({ url }, response) =>
      response.writeHead(url === '/cart' ? 500 : 200).end()).listen(process.env.PORT)`,
  })
  await work.ok(`webhook set ${receiver.url}`)
  await work.ok('deploy . --app shop --name web')
  for (let at = 0; at < 25; at++) expect(await work.get('/t/shop/web/cart')).toBe('500')
  const isReported = ({ text }: Message) => /shop\/web has responded to most.*5xx/.test(text)
  await until(() => receiver.messages.some(isReported), 'the errors are reported', 120_000)
  expect(receiver.events).toContain('+service-errors')
}, 360_000)

test.concurrent('a service that is down is reported once, also across a restart', async () => {
  await using receiver = new Receiver()
  await using fnd = await Fnd.start()
  using work = new Workspace(fnd, { Procfile: 'web: echo PRIVATE-OUTPUT; exit 1' })
  const events = () => receiver.events.filter(event => event.endsWith('service-down'))
  await work.ok(`webhook set ${receiver.url}`)
  await work.run('deploy . --app shop --name web --no-check')
  expect(await work.get('/t/shop/web/')).toBe('502')
  await until(() => events().length > 0, 'the outage is reported', 120_000)
  await fnd.stop()
  await fnd.start()
  // By then a repetition or a false end would have been sent.
  await Bun.sleep(70_000)
  expect(events()).toEqual(['+service-down'])
  expect(JSON.stringify(receiver.messages)).not.toContain('PRIVATE-OUTPUT')
}, 360_000)

test.concurrent('a crash is shown on every node, and reported once', async () => {
  await using receiver = new Receiver()
  await using cluster = await LocalCluster.start(3, { FND_ELECTION_TIMEOUT: '5s' })
  using work = new Workspace(cluster.node(0))
  const events = () => receiver.events.filter(event => event.endsWith('fnd-crashed'))
  await work.ok(`webhook set ${receiver.url}`)
  await cluster.node(2).stop('SIGKILL')
  await cluster.node(2).start()
  await until(() => events().length > 0, 'the crash is reported', 120_000)
  expect(await work.ok('status')).toMatch(/\(node 3\): fnd crashed/)
  // Another crash must not pass for the one that was reported.
  await cluster.node(2).stop('SIGKILL')
  await cluster.node(2).start()
  await until(() => events().includes('-fnd-crashed'), 'the first warning ends', 180_000)
  await until(() => events().length > 2, 'the second crash is reported', 120_000)
  expect(events().sort()).toEqual(['+fnd-crashed', '+fnd-crashed', '-fnd-crashed'])
}, 480_000)
