import { expect, test } from 'bun:test'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import type { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { Site, serverEnv, untilWarns, withLogin } from './site.ts'
import { S3Store } from './store.ts'

test('a run outlives its leader, and a volume whose home is down stays in the points', async () => {
  await using store = await S3Store.start()
  await using cluster = await LocalCluster.start(3, serverEnv)
  const [first, server, home] = [cluster.node(0), cluster.node(1), cluster.node(2)]
  const idOf = async (node: Fnd): Promise<number> =>
    (await node.api('GET', '/fnd/v1/status')).node_id
  using site = new Site(server, store)
  await site.deploy()
  await site.ok(`volumes move shop/web ${await idOf(home)}`)
  await site.ok(`offsite enable ${site.bucket}`, withLogin)
  await site.save()

  const isLeader = async () => {
    await site.run(`nodes transfer ${await idOf(first)}`)
    return (await first.metric('fnd_raft_is_leader')) === 1
  }
  await until(isLeader, 'the first node leads', 60_000)
  const saved = await site.change('saved')
  const held = store.hold(/^PUT .*objects/)
  const running = site.save()
  await held
  await first.stop('SIGKILL')
  const { points } = await running
  await first.start()
  await cluster.waitUntilHealthy()

  await site.ok('apps create later')
  await home.stop('SIGKILL')
  const isIncomplete = async () => /^8 .*volume shop\/web/s.test(await site.fails('offsite run'))
  await until(isIncomplete, 'a leader makes an incomplete backup', 120_000)
  await untilWarns(server, 'offsite-incomplete')
  const [newest, ...earlier] = (await site.json('offsite verify')).points
  expect(newest.incomplete_apps).toEqual(['shop'])
  expect(earlier.slice(-points.length)).toEqual(points)
  expect(await site.fails(`restore ${site.bucket} --check --incomplete`, withLogin)).toMatch(/^8 /)
  await using copy = await site.restore()
  expect(await site.summaryOn(copy)).toBe(saved)
  await site.ok('apps show later', { server: copy })
}, 400_000)
