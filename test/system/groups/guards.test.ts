import { expect, test } from 'bun:test'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { GroupProject } from '../../rollout/groups/project.ts'
import { until } from '../../until.ts'

test('an emptied member is no copy until it has been up', async () => {
  await using fnd = await Fnd.start()
  using user = new GroupProject(fnd)
  user.describe({ count: 2 })
  await user.ok('deploy')
  await user.ok('stop shop')
  await user.ok('volumes replace shop/db1 --yes')
  const replace = 'volumes replace shop/db2 --yes'
  expect(await user.fails(replace)).toContain('first bring another member up')
  await user.ok('start shop/db1')
  await until(async () => (await user.run(replace)).code === 0, 'db1 counts as a copy')
}, 400_000)

test('a member that is up is not replaced while another is missing', async () => {
  await using fnd = await Fnd.start()
  using user = new GroupProject(fnd)
  user.describe()
  await user.ok('deploy')
  await user.ok('stop shop/db3')
  expect(await user.fails('volumes replace shop/db2 --yes')).toContain('already lacks shop/db3')
  expect(await user.ok('volumes replace shop/db3 --yes')).toContain('fnd start shop/db3')
  const { subject, hint } = await until(() => user.warning('volume-set-aside'), 'it is set aside')
  expect(hint).not.toContain('rescue')
  expect(await user.fails(`volumes rescue shop/db3 ${subject}`)).toContain('--yes')
}, 400_000)

test('the release command of the primary is the last', async () => {
  await using fnd = await Fnd.start()
  using user = new GroupProject(fnd)
  user.describe({ count: 2 })
  await user.ok('deploy')
  user.takeEvents()
  user.write({ 'db/Procfile': 'release: echo released\n' })
  expect(await user.says('deploy')).toContain('released')
  expect(user.takeEvents().slice(0, 3)).toEqual(['stop db2', 'start db2', 'stop db1'])
}, 400_000)

test('a forced drain parks only one of the members on a node', async () => {
  await using cluster = await LocalCluster.start(3, { FND_ELECTION_TIMEOUT: '5s' })
  using user = new GroupProject(cluster.node(0))
  await user.ok('nodes drain 3')
  user.describe()
  await user.ok('deploy')
  const homes = await user.homes()
  const crowded = homes.toSorted()[1]
  const other = `db${homes.findIndex(node => node !== crowded) + 1}`
  await user.ok(`stop shop/${other}`)
  await user.ok(`nodes drain ${crowded} --force`)
  expect((await user.homes()).filter(node => node === crowded)).toHaveLength(1)
  expect((await user.ok('volumes')).match(/parked/g)).toHaveLength(1)
}, 400_000)
