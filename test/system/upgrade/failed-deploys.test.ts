/** Rollbacks after failed deploys, with the server and the client of the last release. */
import { Database } from 'bun:sqlite'
import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { respondsWith, Workspace } from '../../deploy/workspace.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { binaryOf, lastRelease } from './releases.ts'

/** A service with a volume has no trial start, so a broken one is stored before it fails. */
function release(pay: string, web: string) {
  const server = `require('http').createServer((_, res) => res.end('${web}'))`
  return {
    'app.yaml': `name: shop
functions: { pay: { code: pay.js } }
services: { web: { code: web, start: node server.js, volumes: [data] } }`,
    'pay.js': respondsWith(pay),
    'web/server.js': web === 'broken' ? 'process.exit(1)' : `${server}.listen(process.env.PORT)`,
  }
}

test('a failed deploy is undone before and after the upgrade, also by the old client', async () => {
  const old = await binaryOf(lastRelease)
  await using fnd = new Fnd({ FND_HOT_START_TIMEOUT_MSECS: '60000' })
  await fnd.start(old)
  using work = new Workspace(fnd)
  const serves = () => work.get('/t/shop/pay')
  const { token } = await fnd.api('POST', '/fnd/v1/tokens', {
    name: 'ci',
    role: 'deploy',
    app: 'shop',
  })
  const ci = { env: { FND_TOKEN: token } }
  for (const word of ['one', 'two']) {
    work.write(release(word, 'good'))
    expect((await work.run('deploy', ci)).stderr).not.toContain('warning')
  }
  await work.ok('rollback shop/pay', ci)
  work.write(release('bad', 'broken'))
  expect(await work.fails('deploy --rollback-on-failure', ci)).toContain('rolled back shop')
  expect(await serves()).toBe('one')

  await work.fails('deploy')
  work.write(release('bad', 'fixed'))
  await work.ok('deploy')
  await fnd.stop()
  await fnd.start()
  await until(async () => {
    const { items } = await fnd.api('GET', '/v2/apps')
    const path = `/fnd/v1/apps/${items[0].id}/rollback`
    return (await fnd.api('POST', path, { dry_run: true })).to === 2
  }, 'the cluster is upgraded')

  work.write({ 'pay.js': "import './missing.js'" })
  await work.fails('deploy')
  for (const word of ['bad', 'one']) {
    expect(await work.start('rollback shop', { program: old }).ended).toStartWith('0 ')
    expect(await serves()).toBe(word)
  }
}, 600_000)

test('a mixed cluster rolls back through either release, and keeps its history', async () => {
  const old = await binaryOf(lastRelease)
  const env = { FND_HOT_START_TIMEOUT_MSECS: '60000', FND_ELECTION_TIMEOUT: '5s' }
  await using cluster = await LocalCluster.start(3, () => env, old)
  const [upgraded, former] = [cluster.node(1), cluster.node(0)]
  const upgrade = async (node: Fnd) => {
    await node.stop()
    await node.start(binary)
    await cluster.waitUntilHealthy()
  }
  await upgrade(upgraded)
  using work = new Workspace(upgraded, {
    'app.yaml': 'name: shop\nfunctions: { pay: { code: pay.js } }',
  })
  const deploy = (word: string, server: Fnd) => {
    work.write({ 'pay.js': respondsWith(word) })
    return work.ok('deploy', { server })
  }
  const after = async (line: string, server: Fnd) => {
    await work.ok(line, { server })
    return work.get('/t/shop/pay')
  }
  for (const word of ['one', 'two']) await deploy(word, former)
  for (const word of ['three', 'four', 'five']) await deploy(word, upgraded)
  work.write({ 'pay.js': "import './missing.js'" })
  await work.fails('deploy')
  expect(await after('rollback shop', upgraded)).toBe('five')
  expect(await after('rollback shop', former)).toBe('four')
  expect(await work.fails('rollback shop --to 2', { server: former })).toContain('too old for --to')
  expect(await after('rollback shop --to 2', upgraded)).toBe('two')
  const rowsOf = ({ dataDir }: Fnd) => {
    using db = new Database(join(dataDir, 'store', 'state.db'), { readonly: true })
    return db.query("SELECT * FROM row_sums WHERE tbl NOT IN ('', 'meta') ORDER BY tbl, key").all()
  }
  await until(() => Bun.deepEquals(rowsOf(former), rowsOf(upgraded)), 'the rows are the same')

  for (const node of [former, cluster.node(2)]) await upgrade(node)
  await until(
    async () => rowsOf(upgraded).some(row => Object(row).tbl === 'releases'),
    'the migration',
  )
  await work.ok('config set shop HOST=typo')
  expect(await work.start('rollback shop', { program: old }).ended).toMatch(
    /^0 .*config HOST removed/s,
  )
  expect(await after('rollback shop', former)).toBe('one')
}, 600_000)
