import { expect, test } from 'bun:test'
import { Workspace } from '../deploy/workspace.ts'
import { Fnd } from '../e2e/fnd.ts'
import {
  countedProject,
  countsOn,
  nodeIdOf,
  responsesDuring,
  untilCounts,
} from './counted-service.ts'
import { LocalCluster } from './local-cluster.ts'

function revisionsOf(responses: readonly string[]): string[] {
  return [...new Set(responses.map(one => one.replace(/ \w+$/, '')))]
}

async function idsAt(node: Fnd, page: string, count: number): Promise<Set<string>> {
  const get = async (): Promise<string> => (await fetch(`${node.url}/t/shop/web/${page}`)).text()
  return new Set(await Promise.all(Array.from({ length: count }, get)))
}

test('two instances stay spread through load, a deploy, a drain and lost nodes', async () => {
  await using cluster = await LocalCluster.start(3)
  const { nodes } = cluster
  using work = new Workspace(
    cluster.node(0),
    countedProject('instances: 2, config: { REVISION: a }'),
  )
  await work.ok('deploy')
  expect((await countsOn(nodes)).toSorted()).toEqual([0, 1, 1])
  expect((await work.run('status')).stdout).toContain('shop/web: 2 of 2 instances on 2 nodes')
  for (const node of nodes) expect((await idsAt(node, 'slow', 250)).size).toBe(2)
  expect((await countsOn(nodes)).toSorted()).toEqual([0, 1, 1])

  work.write(countedProject('instances: 2, config: { REVISION: b }'))
  const deployed = await responsesDuring(work, nodes, () => work.ok('deploy'))
  expect(revisionsOf(deployed)).toEqual(['a', 'b'])
  expect(deployed).toHaveLength(4)
  await untilCounts(nodes, [0, 1, 1])

  const host = (await countsOn(nodes)).lastIndexOf(1)
  const others = nodes.filter((_, at) => at !== host)
  const id = await nodeIdOf(cluster.node(host))
  const drained = await responsesDuring(work, nodes, async () => {
    await work.ok(`nodes drain ${id}`)
    await untilCounts(others, [1, 1])
    await untilCounts([cluster.node(host)], [0])
  })
  expect(revisionsOf(drained)).toEqual(['b'])
  expect(drained.length).toBeLessThanOrEqual(3)

  // With one node drained and another lost, the last one runs both, until the lost one returns.
  const lost = nodes.findLastIndex((_, at) => at !== host)
  await cluster.node(lost).stop('SIGKILL')
  await untilCounts(others.slice(0, 1), [2])
  await cluster.node(lost).start()
  const returned = await responsesDuring(work, others.slice(0, 1), () =>
    untilCounts(others, [1, 1]),
  )
  expect(revisionsOf(returned)).toEqual(['b'])

  await work.ok(`nodes undrain ${id}`)
  await work.ok('fns update shop/web --instances 4')
  await untilCounts(nodes, [1, 1, 2])
  await work.ok('fns update shop/web --instances 1')
  await untilCounts(nodes, [0, 0, 1])
}, 200_000)

test('a single node runs all instances, also after a restart and a stop', async () => {
  await using fnd = await Fnd.start()
  using work = new Workspace(fnd, countedProject('instances: 2, idle_timeout: 1'))
  await work.ok('deploy')
  expect(await countsOn([fnd])).toEqual([2])
  const before = await idsAt(fnd, 'slow', 20)
  expect(before.size).toBe(2)
  await work.ok('restart shop/web')
  const after = await idsAt(fnd, 'slow', 20)
  expect(after.difference(before).size).toBe(2)
  await work.ok('stop shop/web')
  expect(await countsOn([fnd])).toEqual([0])
  await work.ok('start shop/web')
  expect(await countsOn([fnd])).toEqual([2])

  expect(await work.fails('fns update shop/web --max-instances 3')).toContain(
    'web cannot have instances: 2, because that is the exact number in the cluster, and it also has max_instances',
  )
  expect(await work.fails('fns update shop/web --min-instances 1')).toContain('has min_instances')
  expect(await work.fails('fns update shop/web --no-always-on')).toContain('always_on: false')
  expect(await work.fails('fns update shop/web --volume data')).toContain('it has a volume')
  work.write({ 'hello.js': 'export default () => "hello"' })
  expect(await work.fails('deploy hello.js --instances 2')).toContain('it is no web service')
  await work.ok('fns update shop/web --instances= --max-instances 1')
  await untilCounts([fnd], [1])
}, 120_000)
