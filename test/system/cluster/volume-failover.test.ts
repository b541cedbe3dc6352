import { expect, test } from 'bun:test'
import { leaseMs } from '../../../src/volumes/decide.ts'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { groupProject } from '../../ports/group-project.ts'
import { ask } from '../../ports/tcp-client.ts'
import { until } from '../../until.ts'
import { Ledger, ledgerFiles } from '../../volumes/ledger.ts'

test('a failover is audited, and warns until acknowledged unless the home had saved', async () => {
  await using cluster = await LocalCluster.start(3, { FND_ELECTION_TIMEOUT: '5s' })
  const [first, home] = [cluster.node(0), cluster.node(2)]
  using user = new Workspace(first, ledgerFiles)
  const ledger = new Ledger()
  const status = async () => JSON.stringify((await first.api('GET', '/fnd/v1/status')).cluster)
  const hasMoved = async () => {
    const response = await first.request('GET', '/fnd/v1/volumes')
    return /"node":[12],.*"state":"ready"/.test(await response.text())
  }
  await user.ok('deploy . --app shop --name web --volume data --volume-failover')
  await user.ok('volumes move shop/web 3')
  await cluster.restart(2)
  await ledger.write(first)
  await home.stop()
  await until(hasMoved, 'the volume leaves the stopped node', 120_000)
  await ledger.check(first)
  expect(await user.ok('audit --action volume.failover')).toContain('nothing was lost')
  expect(await status()).not.toContain('volume-failed-over')

  await home.start()
  await cluster.waitUntilHealthy()
  await user.ok('volumes move shop/web 3')
  await home.stop('SIGKILL')
  await until(hasMoved, 'the volume leaves the killed node', 120_000)
  await home.start()
  expect(await user.ok('audit --action volume.failover')).toContain('left behind')
  await until(async () => (await status()).includes('volume-failed-over'))
  expect((await user.run('status')).code).toBe(6)
  await user.ok('volumes acknowledge shop/web')
  await cluster.waitUntilHealthy()
}, 400_000)

test('turning failover on through another node does not restart the service', async () => {
  await using cluster = await LocalCluster.start(3, { FND_ELECTION_TIMEOUT: '5s' })
  using user = new Workspace(cluster.node(0), {
    Procfile: ledgerFiles.Procfile,
    'server.js': `const id = crypto.randomUUID()
      require('http').createServer((_, response) => response.end(id)).listen(process.env.PORT)`,
  })
  await user.ok('deploy . --app shop --name web --volume data --idle-timeout 600')
  await user.ok('volumes move shop/web 3')
  const id = await user.get('/t/shop/web/')
  expect(id).toHaveLength(36)
  // The home's last linearizable read must be older than a lease.
  await Bun.sleep(leaseMs + 3000)
  await user.ok('fns update shop/web --volume-failover')
  await Bun.sleep(2000)
  expect(await user.get('/t/shop/web/')).toBe(id)
}, 400_000)

test('a connection to a lost home waits only for a failover, or for a boot', async () => {
  await using cluster = await LocalCluster.start(3, { FND_ELECTION_TIMEOUT: '5s' })
  using user = new Workspace(cluster.node(0), groupProject)
  const flags = '--tcp 5432 --volume data --volume-failover --config ME=moved'
  const { tcp } = await user.json(`deploy db --app shop --name db ${flags}`)
  await user.ok('volumes move shop/db 3')
  expect(await ask(tcp[0].address)).toBe('moved')
  const fixed = await user.json(
    'deploy db --app blog --name db --tcp 5432 --volume data --start-timeout 600 --config ME=fixed',
  )
  await user.ok('volumes move blog/db 3')
  await cluster.node(2).stop('SIGKILL')
  expect(await Promise.all([ask(tcp[0].address), ask(fixed.tcp[0].address)])).toEqual(['moved', ''])

  for (const node of cluster.nodes.slice(0, 2)) await node.stop('SIGKILL')
  await Promise.all(cluster.nodes.slice(0, 2).map(node => node.start()))
  const isReported = async (): Promise<boolean> =>
    (await user.run('status')).stdout.includes('blog/db is down')
  await until(isReported, 'the home is overdue')
  const waiting = ask(fixed.tcp[0].address)
  await cluster.node(2).start()
  expect(await waiting).toBe('fixed')
}, 400_000)
