import { expect, test } from 'bun:test'
import { text } from 'node:stream/consumers'
import type { WireVolumeSnapshot } from '../../../src/wire/volumes.ts'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { until } from '../../until.ts'
import { Daemon } from './daemon.ts'
import { makeServiceImage } from './service-images.ts'

/** Appends each number to `a` and then to `b`, so at any instant `a` is at most one line ahead. */
const server = `#!/bin/sh
trap exit TERM
mkdir -p /data
httpd -p 80 -h /data
while :; do count=$((count + 1)); echo $count >> /data/a; echo $count >> /data/b; usleep 200; done`

test('frequent snapshots freeze a container without its daemon, and show one instant', async () => {
  await using daemon = await Daemon.start({ bridge: true })
  await makeServiceImage(daemon.docker, 'httpd', 'server:1', ['CMD ["/server"]'], {
    '/server': server,
  })
  await using cluster = await LocalCluster.start(3, at => ({
    FND_ELECTION_TIMEOUT: '5s',
    DOCKER_HOST: at === 0 ? daemon.host : 'none',
  }))
  using user = new Workspace(cluster.node(0))
  await user.ok('deploy --image server:1 --pull never --app a --name db --volume /data --tcp 80')
  const since = Math.ceil(Date.now() / 1000)
  const taken = await until(
    async () => {
      const { items } = await cluster.node(0).api('GET', '/fnd/v1/volumes/a/db/snapshots')
      const later = items.filter(
        (one: WireVolumeSnapshot) => Date.parse(one.created_at) > since * 1000,
      )
      return later.length >= 4 && (later as WireVolumeSnapshot[])
    },
    'four snapshots are taken',
    120_000,
  )
  for (const { number } of taken) {
    await user.ok(`volumes cp a/db:/data copy${number} --snapshot ${number}`)
    const [a = 0, b = 0] = await Promise.all(
      ['a', 'b'].map(
        async name =>
          (await Bun.file(`${user.dir}/copy${number}/${name}`).text()).split('\n').length,
      ),
    )
    expect(a - b).toBeWithin(0, 2)
  }
  const range = { since, until: Math.floor(Date.now() / 1000), filters: { event: ['pause'] } }
  expect(await text(await daemon.docker.getEvents(range))).toBe('')
  // The container would outlive a node that is killed.
  await cluster.node(0).stop()
}, 240_000)
