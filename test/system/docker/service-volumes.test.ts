/** The volume of a container keeps its owners, on two nodes with a daemon each. */
import { expect, test } from 'bun:test'
import { Workspace } from '../../deploy/workspace.ts'
import { until } from '../../until.ts'
import { prepareDockerCluster } from './cluster.ts'
import { Daemon } from './daemon.ts'
import { makeServiceImage } from './service-images.ts'

const start = `#!/bin/sh
set -e
touch /data/private/started /fresh/started
stat -c '%n %u:%g %a' /data /data/private /data/private/hard /data/soft /fresh > /data/owners
exec httpd -f -p $PORT -h /data`
const dockerfile = `FROM base:1
RUN mkdir -p /data/private && cd /data && printf seeded > private/seed \\
  && ln private/seed private/hard \\
  && ln -s private/seed soft && chown -hR node:nginx . && chmod -R go= private && chmod 750 .
VOLUME /data
USER node
CMD ["/start"]`
const owners = `/data 1001:101 750
/data/private 1001:101 700
/data/private/hard 1001:101 600
/data/soft 1001:101 777
/fresh 1001:1001 755
`

test("the image's files and owners fill a volume, and survive a move and a restore", async () => {
  await using first = await Daemon.start({ bridge: true })
  await using second = await Daemon.start({ bridge: true })
  await makeServiceImage(first.docker, 'httpd', 'base:1', [], { '/start': start })
  await using resources = new AsyncDisposableStack()
  const cluster = await prepareDockerCluster(resources, [first, second])
  using work = new Workspace(cluster.node(0), { 'web/Dockerfile': dockerfile })
  const serves = (path: string, text: string) =>
    until(async () => (await work.get(`/t/shop/web/${path}`)) === text, `${path}: ${text}`, 60_000)
  const env = { DOCKER_HOST: first.host }
  await work.ok('deploy web --app shop --mode service --volume /data --volume /fresh', { env })
  await serves('soft', 'seeded')
  expect(await work.get('/t/shop/web/owners')).toBe(owners)
  const { number } = await work.json('volumes snapshot shop/web')
  await work.ok('exec shop/web -- tee /data/soft', { stdin: 'changed' })

  for (const node of cluster.nodes.slice(1)) await node.start()
  await cluster.waitUntilHealthy()
  await work.ok('volumes move shop/web 2')
  await serves('soft', 'changed')
  expect(await second.appContainerIds()).toHaveLength(1)
  expect(await work.get('/t/shop/web/owners')).toBe(owners)

  await work.ok(`volumes restore shop/web ${number} --yes`)
  await serves('soft', 'seeded')
  expect(await work.get('/t/shop/web/owners')).toBe(owners)
}, 180_000)
