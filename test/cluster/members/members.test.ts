/** Tests operator requests to any node, and what the leader does on its own. */

import { expect, test } from 'bun:test'
import { codeOf } from '../../failures.ts'
import { until } from '../../until.ts'
import { World } from './members-world.ts'

async function worldOf(count: number): Promise<World> {
  const world = new World()
  for (let id = 1; id <= count; id++) world.add(id)
  const wanted = count % 2 === 0 ? count - 1 : count
  await until(() => world.conf.voters.length === wanted)
  return world
}

test('joined nodes are promoted to an odd number of voters', async () => {
  await using world = await worldOf(4)
  expect(world.conf).toMatchObject({ voters: [1, 2, 3], learners: [4] })
  const status = await world.node(2).members.status()
  expect(status).toMatchObject({
    health: 'healthy',
    role: 'voter',
    leaderId: 1,
    leaderName: 'node1',
    voters: [1, 2, 3],
    learners: [4],
    votersAlive: 3,
    quorum: 2,
    warnings: [],
  })
})

test('any node lists all nodes, with data that only the leader has', async () => {
  await using world = await worldOf(4)
  world.lags.set(3, 5000)
  const { seenBy, leaderId, nodes } = await world.node(2).members.nodes()
  expect({ seenBy, leaderId }).toEqual({ seenBy: 1, leaderId: 1 })
  expect(nodes.map(({ id, role, health, lag }) => [id, role, health, lag])).toEqual([
    [1, 'leader', 'up', 0],
    [2, 'voter', 'up', 0],
    [3, 'voter', 'slow', 5000],
    [4, 'learner', 'up', 0],
  ])
})

test('a node that is cut off still responds, and reports the problem', async () => {
  await using world = await worldOf(3)
  world.down.add(3)
  const { members } = world.node(3)
  await until(async () => (await members.status()).health === 'no-quorum')
  const status = await members.status()
  expect(status).toMatchObject({ leaderId: undefined, votersAlive: 1, quorum: 2 })
  expect(status.warnings[0]).toMatchObject({ code: 'no-quorum' })
  expect(status.warnings[0]?.message).toContain('1 of 3 voters can be reached')
  expect(status.warnings[0]?.hint).toContain('node1 (node 1, 10.0.0.1:8081)')
  expect((await members.nodes()).seenBy).toBe(3)
  expect(await codeOf(members.promote(2))).toBe('no-quorum')
  expect(await codeOf(world.node(3).forwarder.propose({ type: 'app.delete', id: 'a' }))).toBe(
    'no-quorum',
  )
  // The others see one node down, and continue.
  await until(async () => (await world.node(1).members.status()).warnings.length > 0)
  const rest = await world.node(1).members.status()
  expect(rest.health).toBe('degraded')
  expect(rest.warnings.map(warning => warning.code)).toEqual(['voter-down', 'no-spare'])
})

test('a dead voter is replaced by a learner', async () => {
  await using world = await worldOf(4)
  world.down.add(2)
  await until(() => world.conf.voters.includes(4))
  expect(world.conf).toMatchObject({ voters: [1, 3, 4], learners: [2] })
})

test('leadership is transferred, whichever node gets the request', async () => {
  await using world = await worldOf(3)
  expect(await world.node(3).members.transfer(2)).toBe(2)
  expect(world.leader).toBe(2)
  world.lags.set(1, 3)
  expect(await world.node(3).members.transfer(undefined)).toBe(3)
  world.lostTransfers = 3
  expect(await world.node(3).members.transfer(1)).toBe(1)
  expect(await world.node(3).members.transfer(3)).toBe(3)
  expect(await codeOf(world.node(1).members.transfer(3))).toBe('node-is-leader')
  expect(await codeOf(world.node(1).members.transfer(9))).toBe('node-not-found')
})

test('a failed transfer tries another voter, if no target was named', async () => {
  await using world = await worldOf(5)
  for (const id of [2, 3, 4]) world.failingTransferees.add(id)
  expect(await world.node(3).members.transfer(undefined)).toBe(5)
  expect(world.transferTargets).toEqual([2, 3, 4, 5])
  world.failingTransferees.add(1)
  expect(await codeOf(world.node(3).members.transfer(1))).toBe('transfer-failed')
  expect(world.transferTargets).toEqual([2, 3, 4, 5, 1])
  // Each voter is tried in turn, until the transfer is abandoned.
  expect(await codeOf(world.node(3).members.transfer(undefined))).toBe('transfer-failed')
  expect(world.transferTargets.slice(5, 10)).toEqual([2, 3, 4, 1, 2])
  expect(world.leader).toBe(5)
})

test('promote and demote swap two nodes, and refuse impossible requests', async () => {
  await using world = await worldOf(4)
  await world.node(2).members.promote(4)
  expect(world.conf.voters).toEqual([1, 2, 4])
  await until(async () => (await codeOf(world.node(3).members.demote(4))) === 'ok')
  expect(world.conf.voters).toEqual([1, 2, 3])
  expect(await codeOf(world.node(2).members.demote(1))).toBe('node-is-leader')
  expect(await codeOf(world.node(2).members.promote(2))).toBe('node-is-voter')
})

test('a drained leader transfers leadership, and undrain reactivates it', async () => {
  await using world = await worldOf(3)
  await world.node(2).members.drain(1)
  await until(() => world.leader !== 1)
  expect(world.conf.voters).toEqual([1, 2, 3])
  await world.node(2).members.undrain(1)
  expect(world.rows.map(row => row.state)).toEqual(['active', 'active', 'active'])
})

test('a leaving leader transfers leadership, is removed, and exits', async () => {
  await using world = await worldOf(4)
  await world.node(1).members.leave()
  await until(() => world.out.length > 0)
  expect(world.out).toEqual([1])
  expect(world.rows.map(row => row.id)).toEqual([2, 3, 4])
  expect(world.conf).toMatchObject({ voters: [2, 3, 4], learners: [] })
})

test('a leaving node that reaches no peer exits without a confirmation', async () => {
  await using world = await worldOf(3)
  const calls = Promise.withResolvers<void>()
  world.callsFinished = calls.promise
  await world.node(3).members.leave()
  world.down.add(3)
  calls.resolve()
  await until(() => world.unconfirmed.includes(3))
  expect(world.out).toEqual([])
})

test('a removed node exits by itself', async () => {
  await using world = await worldOf(3)
  await world.node(2).members.remove(3, false)
  await until(() => world.out.includes(3))
  expect(world.rows.map(row => row.id)).toEqual([1, 2])
  expect(world.conf.voters).toEqual([1, 2])
})

/** Long enough for several steps of the autopilot. */
const severalTicksMs = 1000

test.each([1, 3])('node %d stays a member until it has finished its calls', async id => {
  await using world = await worldOf(3)
  const calls = Promise.withResolvers<void>()
  world.callsFinished = calls.promise
  await world.node(2).members.remove(id, false)
  await until(() => world.leader !== id && world.node(id).members.isDeparting)
  await Bun.sleep(severalTicksMs)
  expect([...world.conf.voters, ...world.conf.learners]).toContain(id)
  calls.resolve()
  await until(() => world.out.includes(id))
})

test('a leaving node stays a member while a volume is on it', async () => {
  await using world = await worldOf(3)
  world.volumeHomes.add(3)
  await world.node(2).members.remove(3, false)
  await Bun.sleep(severalTicksMs)
  expect([...world.conf.voters, ...world.conf.learners]).toContain(3)
  world.volumeHomes.clear()
  await until(() => world.out.includes(3))
})

test('a forced removal waits for neither calls nor volumes', async () => {
  await using world = await worldOf(3)
  world.callsFinished = new Promise(() => undefined)
  world.volumeHomes.add(3)
  expect(await world.node(2).members.remove(3, true)).toEqual(['a volume'])
  await until(() => world.rows.length === 2)
})

test('a node that fails while it finishes its calls is removed', async () => {
  await using world = await worldOf(3)
  world.callsFinished = new Promise(() => undefined)
  await world.node(2).members.remove(3, false)
  await until(() => world.node(3).members.isDeparting)
  world.down.add(3)
  await until(() => world.rows.length === 2)
  expect(world.conf.voters).toEqual([1, 2])
})

test('an unreachable node is removed only by force', async () => {
  await using world = await worldOf(3)
  world.down.add(3)
  await until(async () => {
    const { nodes } = await world.node(1).members.nodes()
    return nodes[2]?.health === 'down'
  })
  expect(await codeOf(world.node(2).members.remove(3, false))).toBe('node-unreachable')
  await world.node(2).members.remove(3, true)
  await until(() => world.rows.length === 2)
  expect(world.conf.voters).toEqual([1, 2])
  expect(await codeOf(world.node(2).members.remove(3, true))).toBe('node-not-found')
})

test('the last node does not leave', async () => {
  await using world = await worldOf(1)
  expect(await codeOf(world.node(1).members.leave())).toBe('last-node')
  expect(await codeOf(world.node(1).members.remove(1, true))).toBe('last-node')
})

test('a node that waits to join is approved through any node', async () => {
  await using world = await worldOf(3)
  world.waiting.set('ab:cd', { name: 'new' })
  const { members } = world.node(2)
  expect(await members.pending()).toMatchObject([{ fingerprint: 'ab:cd', name: 'new' }])
  expect(await members.approve('ab:cd')).toBe(9)
  expect(await codeOf(members.approve('ab:cd'))).toBe('join-not-found')
  expect((await members.mintToken(5)).token).toBe('fnd-2')
})

test('the command version follows the oldest node', async () => {
  await using world = await worldOf(3)
  world.rows = world.rows.map(row => ({ ...row, commandVersion: row.id === 2 ? 4 : 5 }))
  await until(() => world.commandVersion === 4)
})

test('malformed peer requests are refused', async () => {
  await using world = await worldOf(1)
  const call = world.node(1).calls.cluster
  for (const head of [null, 1, {}, { op: 'x' }, { op: 'approve' }, { op: 'row', id: 'a' }]) {
    const response = call?.({ from: 2, method: 'cluster', head }, new Uint8Array())
    expect(await codeOf(response ?? Promise.resolve())).toBe('peer-method-unknown')
  }
})

test('a node that accepts no connections is not promoted', async () => {
  await using world = await worldOf(1)
  world.inboundBlocked.add(2).add(3)
  world.add(2)
  world.add(3)
  await until(() => world.conf.learners.length === 2)
  await Bun.sleep(1500)
  expect(world.conf.voters).toEqual([1])
  const { nodes } = await world.node(1).members.nodes()
  expect(nodes.map(({ health }) => health)).toEqual(['up', 'down', 'down'])
  world.inboundBlocked.clear()
  await until(() => world.conf.voters.length === 3)
})

test('a node that does not know a member yet does not report it as removed', async () => {
  await using world = await worldOf(1)
  const call = { from: 2, method: 'cluster', head: { op: 'row', id: 2 } }
  const response = world.node(1).calls.cluster?.(call, new Uint8Array())
  expect(await codeOf(response ?? Promise.resolve())).toBe('node-behind')
})
