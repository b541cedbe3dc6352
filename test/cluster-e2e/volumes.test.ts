import { expect, test } from 'bun:test'
import { mkdirSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import type { Warning } from '../../src/model/warnings/health.ts'
import { Workspace } from '../deploy/workspace.ts'
import { binary, Fnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { Ledger, ledgerFiles } from '../volumes/ledger.ts'
import { cli, LocalCluster } from './local-cluster.ts'

test('a SQLite app keeps its writes through deploys, moves, a lost node and a backup', async () => {
  // A busy machine must not cause an election in the middle of a command.
  await using cluster = await LocalCluster.start(3, { FND_ELECTION_TIMEOUT: '5s' })
  const [first, second, third] = [cluster.node(0), cluster.node(1), cluster.node(2)]
  using user = new Workspace(first, { ...ledgerFiles, 'data/keep': '' })
  const ledger = new Ledger()
  const volume = async () => (await first.api('GET', '/fnd/v1/volumes')).items[0]
  const warning = (code: string) =>
    until(async () => {
      const { warnings } = (await first.api('GET', '/fnd/v1/status')).cluster
      return warnings.find((one: Warning) => one.code === code)?.message
    }, code)
  // The node that has just gone may have been the leader.
  const untilLed = () => until(async () => (await first.request('GET', '/v2/apps')).ok, 'a leader')
  await user.ok('deploy . --app shop --name web')
  await ledger.write(third)
  await user.ok('deploy . --app shop --name web --volume data')
  await ledger.check(first)
  // The volume begins wherever the instance ran, and the next step must really move it.
  const beganOnSecond = (await volume()).node === 2
  if (beganOnSecond) await user.ok('volumes move shop/web 1')
  await ledger.writeDuring(first, () => user.ok('volumes move shop/web 2'))
  user.write({ Procfile: `${ledgerFiles.Procfile}release: test -s data/app.db\n` })
  await ledger.writeDuring(third, () => user.ok('deploy . --app shop --name web'))
  expect((await user.ok('volumes snapshots shop/web')).match(/rollout/g)).toHaveLength(1)
  expect((await user.ok('volumes snapshots shop/web')).match(/deploy/g)).toHaveLength(1)
  expect(await user.ok('exec shop/web -- ls data')).toContain('app.db')
  expect(await volume()).toMatchObject({ node: 2, state: 'ready' })

  const older = (await user.json('volumes snapshot shop/web')).number
  const last = (await user.json('volumes snapshot shop/web')).number
  await user.ok(`volumes rm shop/web --snapshot ${older} --yes`)
  expect(await user.fails(`volumes rm shop/web --snapshot ${last} --yes`)).toContain('is the last')
  await user.ok('nodes transfer 2')
  await second.stop('SIGKILL')
  await untilLed()
  expect(await warning('volume-unavailable')).toMatch(/shop\/web.*last snapshot is \d+ \w+ old/)
  expect(await (await fetch(`${first.url}/t/shop/web/`)).json()).toMatchObject({
    code: 'volume-unavailable',
  })
  expect(await user.fails('backup stale')).toMatch(/^8 .*volume shop\/web.*does not respond/)
  expect(await user.fails('volumes move shop/web 3')).toContain('--force')
  expect(await user.fails('volumes move shop/web 3 --force')).toMatch(/will lose.*--yes/s)
  await user.ok('volumes move shop/web 3 --force --yes')
  await ledger.write(first)
  await second.start()
  await ledger.check(second)
  const [aside] = /\/\S+/.exec(await warning('volume-set-aside')) ?? []
  expect(readdirSync(`${aside}/files/data`)).toContain('app.db')

  await cluster.waitUntilHealthy()
  await ledger.writeDuring(first, () => first.api('DELETE', '/fnd/v1/nodes/3'))
  await untilLed()
  const { node: home } = await volume()
  expect(home).not.toBe(3)

  // No snapshot can hold such a path.
  await user.ok('volumes snapshot shop/web')
  const options = { cwd: cluster.node(home - 1).dataDir, absolute: true }
  const epoch = beganOnSecond ? 5 : 4
  const [database] = new Bun.Glob(`volumes/*/${epoch}/files/data/app.db`).scanSync(options)
  expect(database).toBeDefined()
  mkdirSync(`${database}.d${'/d'.repeat(210)}`, { recursive: true })
  expect(await user.fails('volumes cp Procfile shop/web:data')).toContain('nothing was copied')
  const leave = `volumes move shop/web ${3 - home}`
  expect(await user.fails(leave)).toMatch(/200 levels.*--force/)
  expect(await user.ok(`${leave} --force --yes`)).toContain('it has lost')

  await user.ok(`nodes drain ${3 - home}`)
  expect((await volume()).node).toBe(home)

  const backup = join(first.dir, 'backup')
  expect(await cli(first, 'backup', backup)).toMatchObject({ code: 0 })
  await using restored = new Fnd()
  const restore = [binary, 'restore', backup, '--data', restored.dataDir]
  expect(await restored.runBeside(restore)).toMatchObject({ code: 0 })
  await restored.start()
  await ledger.check(restored)
}, 300_000)

test('the warning about a leftover volume on a lost node says how to delete it', async () => {
  await using cluster = await LocalCluster.start(3)
  using user = new Workspace(cluster.node(0), { ...ledgerFiles, 'data/keep': '' })
  await user.ok('deploy . --app shop --name web --volume data')
  const [{ node }] = (await cluster.node(0).api('GET', '/fnd/v1/volumes')).items
  if (node !== 2) await user.ok('volumes move shop/web 2')
  await user.ok('fns rm shop/web')
  await cluster.node(1).stop('SIGKILL')
  const removal = await until(
    async () => /to delete it, run: fnd (.*)/.exec((await user.run('status')).stdout)?.[1],
    'fnd status has the hint',
  )
  expect(await user.fails('backup incomplete')).toContain('volume shop/web')
  await user.ok(`${removal} --yes`)
  await user.ok('backup whole')
})
