import { test } from 'bun:test'
import { Fnd } from '../e2e/fnd.ts'
import { reservePeerPort } from '../launcher.ts'
import { until } from '../until.ts'
import { LocalCluster } from './local-cluster.ts'

test('a leader in safe mode hands over as soon as another node can lead', async () => {
  await using cluster = await LocalCluster.prepare(1, { FND_SAFE_MODE: 'on' })
  const safe = cluster.node(0)
  await safe.start()
  const env = { FND_JOIN: String(safe.environment.FND_PEER_LISTEN) }
  await using _second = await Fnd.start({ ...env, ...(await reservePeerPort()) })
  await using _third = await Fnd.start({ ...env, ...(await reservePeerPort()) })
  const leader = async () => (await safe.api('GET', '/fnd/v1/status')).cluster.leader_id
  await until(async () => (await leader()) > 1, 'another node leads')
}, 120_000)
