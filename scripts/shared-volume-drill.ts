/**
 * Takes two containers that share named volumes through a redeploy, a move, a drain, a crash of
 * fnd, a restored app and a failover, on three nodes with a daemon each. The reader must see every
 * write that the writer has acknowledged.
 */
import assert from 'node:assert/strict'
import type { WireVolume } from '../src/wire/volumes.ts'
import { LocalCluster } from '../test/cluster-e2e/local-cluster.ts'
import { Workspace } from '../test/deploy/workspace.ts'
import { Daemon } from '../test/system/docker/daemon.ts'
import { until } from '../test/until.ts'
import {
  db,
  front,
  makeStackImages,
  SharedStack,
  stackFiles,
  web,
} from '../test/volumes/shared-stack.ts'

async function drill(cluster: LocalCluster, dockerHost: string): Promise<void> {
  using user = new Workspace(cluster.node(0), stackFiles)
  const stack = new SharedStack(user, 'shop', dockerHost)
  const lines: string[] = []
  const write = async () => {
    const line = `line-${lines.length}`
    assert.equal(await stack.sh('web', `echo ${line} | tee -a /srv/media/log`), line)
    lines.push(line)
  }
  const runs = () => Promise.all(['front', 'web'].map(name => stack.runOf(name)))
  const check = async (step: string) => {
    await runs()
    await write()
    assert.equal(await stack.sh('front', 'cat /site/up/media/log'), lines.join('\n'))
    console.log(`ok ${step} of a shared volume: ${lines.length} lines`)
  }
  const writeDuring = async (step: string, change: Promise<unknown>) => {
    for (; Bun.peek.status(change) === 'pending'; await Bun.sleep(100)) await write()
    await change
    await check(step)
  }
  const homeOf = async (name: string): Promise<number> => {
    const { items } = await cluster.node(0).api('GET', '/fnd/v1/volumes')
    return items.find((one: WireVolume) => one.function === name).node
  }
  // A private port makes the reader wait for the writer, and stop before it.
  const server = { ...web, any_port: true, port: 8080 }
  const deploy = (ROUND: string) =>
    stack.deploy({ db, front, web: { ...server, config: { ROUND } } })

  await deploy('1')
  await stack.sh('db', 'echo row > /var/db/rows/a')
  await user.ok('volumes move shop/db 1')
  const reader = await stack.runOf('front')
  await writeDuring('redeploy', deploy('2'))
  assert.equal(await stack.runOf('front'), reader)
  await writeDuring('move', user.ok('volumes move shop/front 2'))
  assert.deepEqual([await homeOf('shop/web'), await homeOf('shop/db')], [2, 1])
  const before = await runs()
  await cluster.node(1).stop('SIGKILL')
  await cluster.node(1).start()
  assert.deepEqual(await runs(), before)
  await check('crash')
  await writeDuring('drain', user.ok('nodes drain 2'))
  assert.notEqual(await homeOf('shop/web'), 2)
  await user.ok('nodes undrain 2')
  await user.ok('volumes move shop/web 3')

  // The backup has two volumes, so its restore must also undo the merge.
  await user.ok('backup saved')
  const savedLines = lines.length
  await writeDuring('merge', user.ok('volumes merge shop/db shop/web --yes'))
  assert.equal(await stack.sh('db', 'cat /var/db/rows/a'), 'row')
  await user.ok('restore saved --app shop --yes')
  lines.length = savedLines
  assert.equal(await stack.sh('db', 'cat /var/db/rows/a'), 'row')
  await check('restore')

  await user.ok('fns update shop/web --volume-failover')
  await cluster.waitUntilHealthy()
  await user.ok('volumes snapshot shop/front')
  await cluster.node(2).stop('SIGKILL')
  await until(async () => (await homeOf('shop/web')) !== 3, 'the failover', 120_000)
  await check('failover')
  await cluster.node(2).start()
  await check('return of the former home')
}

await using resources = new AsyncDisposableStack()
const first = resources.use(await Daemon.start({ bridge: true }))
const daemons = [first]
while (daemons.length < 3) daemons.push(resources.use(await Daemon.start({ bridge: true })))
await makeStackImages(first.docker)
const cluster = resources.use(
  await LocalCluster.prepare(3, at => ({
    DOCKER_HOST: daemons[at]?.host ?? 'none',
    FND_NETWORK_POOL_SIZE: '0',
  })),
)
for (const node of cluster.nodes) {
  await node.start()
  // A node that is killed leaves its containers running.
  resources.defer(async () => void (node.isRunning && (await node.stop())))
}
await cluster.waitUntilHealthy()
await drill(cluster, first.host)
