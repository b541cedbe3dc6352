import { expect, test } from 'bun:test'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { GroupProject, oneByOne } from '../../rollout/groups/project.ts'
import { until } from '../../until.ts'

/** A busy machine must not cause an election in the middle of a command. */
const env = { FND_ELECTION_TIMEOUT: '5s' }
const noGroup = { replica_group: undefined, primary_check: undefined }
const all = ['db1', 'db2', 'db3']

async function untilSpread(user: GroupProject): Promise<void> {
  await until(async () => new Set(await user.homes()).size === 3, 'the members spread', 120_000)
  await user.untilState('up', ...all)
}

async function membersByNode(user: GroupProject): Promise<[string, string, string]> {
  const homes = await user.homes()
  expect(homes.toSorted()).toEqual([1, 2, 3])
  const on = (node: number): string => `db${homes.indexOf(node) + 1}`
  return [on(1), on(2), on(3)]
}

test('volumes spread, a drain stops a member, and the next drain waits for it', async () => {
  await using cluster = await LocalCluster.start(3, env)
  using user = new GroupProject(cluster.node(0))
  user.describe({ settings: noGroup })
  await user.ok('deploy')
  const [, second, third] = await membersByNode(user)
  user.takeEvents()
  user.describe()
  await user.ok('deploy')
  expect(await user.fails(`volumes move shop/${second} 1`)).toContain('has another member')
  expect(await user.fails('volumes move-all 2 1')).toContain('has another member')

  expect(await user.says('nodes drain 2')).toContain('or you run: fnd nodes undrain 2')
  expect(user.takeEvents()).toEqual([`stop ${second}`])
  expect(await user.ok('volumes')).toContain('parked')
  await cluster.restart(1)
  user.describe({ word: 'two' })
  expect(await user.says('deploy')).toContain(`warning: shop/${second} is down`)
  await user.ok('backup parked.backup')
  const drain = user.start('nodes drain 3')
  await drain.prints(`for shop/${second} to be up`)
  expect(user.takeEvents()).toEqual([])
  await user.ok('nodes undrain 2')
  expect(await drain.ended).toStartWith('0 ')
  await user.ok('nodes drain 2 --force')
  expect(user.takeEvents()).toEqual([`start ${second}`, `stop ${third}`, `stop ${second}`])

  await user.ok('nodes undrain 2')
  await user.ok('nodes rm 3')
  await user.untilState('up', ...all)
  expect((await user.warning('replicas-share-node'))?.message).toContain(third)
}, 400_000)

test('a lost member holds back only its group, uses no snapshot, and can be replaced', async () => {
  await using cluster = await LocalCluster.start(3, env)
  using user = new GroupProject(cluster.node(0))
  const settings = { volume_failover: true }
  user.describe({ settings })
  await user.ok('deploy')
  const [first, second, third] = await membersByNode(user)
  user.primary = first
  for (const name of all) await user.ok(`exec shop/${name} -- touch data/old`)
  await user.ok(`volumes snapshot shop/${third}`)
  await cluster.node(2).stop('SIGKILL')
  await user.untilState('down', third)
  user.takeEvents()
  user.describe({ settings, word: 'two' })
  expect(await user.says('deploy')).toContain(`warning: shop/${third} is down`)
  // This waits for a minute, in which a failover would be due.
  user.describe({ settings, mode: 'newer', word: 'two' })
  expect(await user.fails('deploy')).toContain(
    `shop/${second} was left as it is, because shop/${third} is not up`,
  )
  expect(user.takeEvents()).toEqual([])

  const replace = `volumes replace shop/${third}`
  expect(await user.fails('volumes move-all 3 1 --force --yes')).toContain(`fnd ${replace}`)
  expect((await user.warning('volume-unavailable'))?.hint).toEndWith(`fnd ${replace}`)
  expect(await user.fails(replace)).toContain('--yes')
  await user.ok(`${replace} --yes`)
  await user.untilState('up', third)
  expect(await user.ok(`exec shop/${third} -- ls data`)).toBe('')
  user.takeEvents()
  await user.ok('deploy')
  expect(user.takeEvents()).toEqual(oneByOne(...[second, third].sort(), first))
  await cluster.node(2).start()
  await untilSpread(user)
  expect(await user.ok(`exec shop/${third} -- ls data`)).toBe('')

  await user.ok(`volumes replace shop/${second} --yes`)
  await user.untilState('up', second)
  expect(await user.ok(`exec shop/${second} -- ls data`)).toBe('')
  expect(await user.fails(`volumes replace shop/${first} --yes`)).toContain(
    `fnd stop shop/${first}`,
  )
  await user.ok(`stop shop/${first}`)
  await user.ok(`volumes replace shop/${first} --yes`)
}, 400_000)

test('services without volumes become members, and spread in turn when nodes join', async () => {
  await using cluster = await LocalCluster.prepare(3, env)
  await cluster.node(0).start()
  using user = new GroupProject(cluster.node(0))
  user.describe({ settings: { ...noGroup, volumes: undefined } })
  await user.ok('deploy')
  user.takeEvents()
  user.describe({ settings: { volumes: undefined } })
  await user.ok('deploy')
  expect(user.takeEvents()).toEqual(oneByOne('db2', 'db3', 'db1'))
  for (const node of cluster.nodes.slice(1)) await node.start()
  await untilSpread(user)
  expect([oneByOne('db2', 'db3'), oneByOne('db3', 'db2')]).toContainEqual(user.takeEvents())
  expect(await user.warning('replicas-share-node')).toBeUndefined()

  await user.ok('backup saved')
  expect(await user.says('restore saved --data restored')).toContain('replica group shop/db get')
  expect(await user.says('restore saved --app shop --as copy')).toContain('group copy/db get')
  expect((await user.homes()).slice(0, 3).sort()).toEqual([1, 2, 3])
}, 400_000)

test('a drained member moves to a free node, and the status waits for its start', async () => {
  await using cluster = await LocalCluster.start(3, env)
  using user = new GroupProject(cluster.node(0))
  user.describe({ count: 2 })
  await user.ok('deploy')
  const name = `db${(await user.homes()).indexOf(2) + 1}`
  const starts = Promise.withResolvers<void>()
  user.startsWaitFor = starts.promise
  await user.ok('nodes drain 2')
  expect((await user.homes()).sort()).toEqual([1, 3])
  const warning = await until(() => user.warning('replica-starting'), 'the status warns')
  expect([warning.subject, warning.expected]).toEqual([`shop/${name}`, undefined])
  starts.resolve()
  await user.ok('nodes undrain 2')
  const move = `volumes move shop/${name}`
  expect(await user.fails(`${move} 1`)).toContain(`run: fnd ${move} 2`)
  await user.ok(`${move} 2`)
  await user.untilState('up', name)
  expect(await user.warning('replica-starting')).toBeUndefined()
}, 400_000)
