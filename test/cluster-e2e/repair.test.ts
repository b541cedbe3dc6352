/** Real members repair their damaged rows from a peer. */
import { Database } from 'bun:sqlite'
import { expect, test } from 'bun:test'
import { statSync, truncateSync } from 'node:fs'
import { join } from 'node:path'
import { type Fnd, programOf } from '../e2e/fnd.ts'
import { flip } from '../store/damage/flip.ts'
import { until } from '../until.ts'
import { LocalCluster } from './local-cluster.ts'

const env = { FND_SPARE_WORKERS: '0', FND_ELECTION_TIMEOUT: '2s' }
const code = programOf('export default { fetch: () => new Response(process.env.V) }')

function runSql(node: Fnd, sql: string): void {
  using db = new Database(join(node.dataDir, 'store/state.db'))
  db.run(sql)
}

function untilRepaired(node: Fnd): Promise<unknown> {
  return until(() => node.logText().includes('has been repaired'), 'the node repairs itself')
}

async function localApps(node: Fnd): Promise<string[]> {
  const { items } = await node.api('GET', '/v2/apps?consistency=local')
  return items.map(({ name }: { name: string }) => name)
}

test('a member repairs a cut file, and as the leader rows that differ', async () => {
  await using cluster = await LocalCluster.start(3, env)
  const [first, second] = [cluster.node(0), cluster.node(1)]
  await first.api('POST', '/v2/apps', { name: 'before' })
  await second.stop()
  await first.api('POST', '/v2/apps', { name: 'meanwhile' })
  const path = join(second.dataDir, 'store/state.db')
  truncateSync(path, statSync(path).size / 2)
  await second.start()
  await untilRepaired(second)
  expect(await localApps(second)).toEqual(['before', 'meanwhile'])

  await second.stop()
  runSql(
    second,
    `CREATE TRIGGER bug BEFORE INSERT ON apps WHEN new.name = 'odd'
     BEGIN SELECT RAISE(ABORT, 'a bug on one member'); END`,
  )
  await second.start()
  second.expectsFaults = true
  const transfer = () => first.request('POST', '/fnd/v1/nodes/transfer', { to: 2 })
  await until(async () => (await transfer()).ok, 'the second node leads')
  await second.request('POST', '/v2/apps', { name: 'odd' })
  await untilRepaired(second)
  await cluster.waitUntilConverged()
  expect(await localApps(second)).toEqual(['before', 'meanwhile', 'odd'])
  const { cluster: status } = await first.api('GET', '/fnd/v1/status')
  expect(status.leader).not.toBe(2)
  const agreedIndex = () => second.currentMetric('fnd_state_agreed_index')
  const { applied_index: index } = await second.api('GET', '/fnd/v1/status')
  await until(async () => (await agreedIndex()) >= index, 'the next comparison agrees')
  expect(first.logText()).not.toContain('is damaged')
}, 120_000)

test('a sole voter refuses a damaged function until its learner can repair it', async () => {
  await using cluster = await LocalCluster.prepare(2, env)
  const [voter, learner] = [cluster.node(0), cluster.node(1)]
  await voter.start()
  await voter.deploy('bad', code, { config: { V: 'CONFIG-1' } })
  await voter.deploy('good', code, { config: { V: 'other' } })
  await learner.start()
  await cluster.waitUntilConverged()
  await Promise.all([learner.stop(), voter.stop()])
  flip(voter.dataDir, 'state.db', 'CONFIG-1')
  await voter.start()
  const call = async (name: string) => (await fetch(`${voter.url}/t/e2e/${name}`)).text()
  expect(await call('bad')).toMatch(
    /function e2e\/bad .*data-damaged|data-damaged.*function e2e\/bad/,
  )
  expect(await call('good')).toBe('other')
  const { cluster: status } = await voter.api('GET', '/fnd/v1/status')
  expect(status.warnings).toContainEqual(expect.objectContaining({ code: 'data-damaged' }))

  await learner.start()
  await untilRepaired(voter)
  expect(await call('bad')).toBe('CONFIG-1')
}, 120_000)

test('a member that is killed around the time of its repair ends up whole', async () => {
  await using cluster = await LocalCluster.start(3, env)
  const [first, second] = [cluster.node(0), cluster.node(1)]
  const fields = { config: { V: 'CONFIG-1' }, annotations: { 'fnd.io/private': true } }
  await first.deploy('closed', code, fields)
  await cluster.waitUntilConverged()
  await second.stop()
  flip(second.dataDir, 'state.db', 'CONFIG-1')
  const call = (headers = {}) => fetch(`${second.url}/t/e2e/closed`, { headers })
  for (const delayMs of [0, 40, 120]) {
    await second.start()
    await Bun.sleep(delayMs)
    await second.stop('SIGKILL')
  }
  await second.start()
  expect((await call()).status).toBe(401)
  const isWhole = async () => {
    const response = await second.request('GET', '/fnd/v1/fns?consistency=local')
    return (await response.text()).includes('CONFIG-1')
  }
  await until(isWhole, 'the row is repaired')
  await cluster.waitUntilConverged()
  expect(await (await call({ authorization: `Bearer ${second.token}` })).text()).toBe('CONFIG-1')
}, 120_000)
