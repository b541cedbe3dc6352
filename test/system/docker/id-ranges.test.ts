/** A container keeps its volume between daemons with and without `userns-remap`. */
import { expect, test } from 'bun:test'
import { Workspace } from '../../deploy/workspace.ts'
import { until } from '../../until.ts'
import { prepareDockerCluster } from './cluster.ts'
import { Daemon } from './daemon.ts'
import { makeServiceImage } from './service-images.ts'

const start = `#!/bin/sh
set -e
cd /data
[ -e private ] || { mkdir -m 700 private; ln -s private soft; chown -h node:nginx private soft; }
echo -n x >> private/starts
stat -c '%n %u:%g %a' . private private/starts soft > owners
exec httpd -f -p $PORT -h /data`
const owners = '. 0:0 755\nprivate 1001:101 700\nprivate/starts 0:0 644\nsoft 1001:101 777\n'

test('owners follow the daemon through moves, a restore and a backup', async () => {
  await using plain = await Daemon.start({ bridge: true })
  await using remapped = await Daemon.start({ bridge: true, isRemapped: true })
  await makeServiceImage(plain.docker, 'httpd', 'base:1', [], { '/start': start })
  await using resources = new AsyncDisposableStack()
  const cluster = await prepareDockerCluster(resources, [plain, remapped], {
    FND_ELECTION_TIMEOUT: '5s',
  })
  using work = new Workspace(cluster.node(0), { 'web/Dockerfile': 'FROM base:1\nCMD ["/start"]' })
  const expectStarts = async (count: number) => {
    const starts = () => work.get('/t/shop/web/private/starts')
    await until(async () => (await starts()) === 'x'.repeat(count), `${count} starts`, 90_000)
    expect(await work.get('/t/shop/web/owners')).toBe(owners)
  }
  const env = { DOCKER_HOST: plain.host }
  await work.ok('deploy web --app shop --mode service --volume /data', { env })
  await expectStarts(1)
  for (const node of cluster.nodes.slice(1)) await node.start()
  await cluster.waitUntilHealthy()

  await work.ok('volumes move shop/web 2')
  await expectStarts(2)
  const { number } = await work.json('volumes snapshot shop/web')
  await work.ok('backup remapped.backup')
  expect(await work.ok('volumes')).not.toContain('#')
  await work.ok('volumes move shop/web 1')
  await expectStarts(3)
  await work.ok('restart shop/web')
  await expectStarts(4)

  await work.ok(`volumes restore shop/web ${number} --yes`)
  await expectStarts(3)
  await work.ok('restart shop/web')
  await work.ok('restore remapped.backup --app shop --yes')
  await expectStarts(3)
}, 400_000)
