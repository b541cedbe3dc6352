/** Tests the leader's gate with real stores and surveys; only Raft and the network are faked. */

import { expect, test } from 'bun:test'
import { systemClock } from '../../../src/base/time/clock.ts'
import { FileGate } from '../../../src/cluster/files/gate.ts'
import { Survey } from '../../../src/cluster/files/survey.ts'
import type { ConfChange, CoreStatus } from '../../../src/raft/core/types.ts'
import { until } from '../../until.ts'
import { applyChanges } from '../members/autopilot-world.ts'
import { confOf, limits, sample, World } from './world.ts'

const change = (...changes: [type: 'add-voter' | 'remove', nodeId: number][]): ConfChange => ({
  transition: 'auto',
  changes: changes.map(([type, nodeId]) => ({ type, nodeId })),
})
const promotion = change(['add-voter', 2], ['add-voter', 3])

/** Node 1 is the leader. */
function leaderOf(world: World) {
  const state = { term: 1 }
  const surveys = world.members.map(({ id, replicator }) => {
    const survey = new Survey({
      clock: systemClock,
      nodeId: id,
      replicators: [replicator],
      peers: world.net.peersOf(id),
      appliedIndex: () => 1,
      whenApplied: async () => true,
      sendCommitIndex: () => undefined,
    })
    const { handlers } = replicator
    const calls = { ...handlers.calls, ...survey.calls }
    world.net.add(id, { ...handlers, calls })
    return survey
  })
  const gate = new FileGate({
    clock: systemClock,
    status: () => ({ role: 'leader', ...state, lastIndex: 1, confState: world.conf }) as CoreStatus,
    whenApplied: async () => true,
    replicators: [world.member(1).replicator],
    census: () => (surveys[0] as Survey).census([...world.conf.voters, ...world.conf.learners]),
    recheck: ids => (surveys[0] as Survey).census(ids),
    pauseMsMax: 300,
  })
  const refer = (hash: string) => {
    for (const { referenced } of world.members) referenced.add(hash)
  }
  return {
    state,
    refer,
    /** Resolves with the holders at the moment of the proposal. */
    write: (hash: string, hold?: Promise<void>) =>
      gate.write([{ kind: 'bundle', hash }], async () => {
        const holders = world.holders(hash)
        await hold
        refer(hash)
        return holders
      }),
    change: (wanted: ConfChange, abandoned: number[] = [], hold?: () => Promise<void>) =>
      gate.change({
        change: wanted,
        abandoned,
        async propose() {
          await hold?.()
          world.conf = applyChanges(world.conf, wanted.changes)
        },
      }),
  }
}

async function storedOn(world: World, ...ids: number[]): Promise<string> {
  const { hash, stream } = await sample(crypto.randomUUID())
  for (const id of ids) await world.member(id).bundles.put(hash, stream(), limits)
  return hash
}

test('a file uploaded before the voters changed is copied before its entry', async () => {
  await using world = new World(confOf([1], { learners: [2, 3] }), 3)
  const leader = leaderOf(world)
  const hash = await storedOn(world, 1)
  expect(await leader.change(promotion)).toBeUndefined()
  expect((await leader.write(hash)).length).toBeGreaterThanOrEqual(2)
})

test('the leader fetches a file that only a learner has', async () => {
  await using world = new World(confOf([1, 2, 3], { learners: [4] }), 4)
  const holders = await leaderOf(world).write(await storedOn(world, 4))
  expect(holders.filter(id => id !== 4).length).toBeGreaterThanOrEqual(2)
})

test('a write is refused when its file is on an unreachable node alone', async () => {
  await using world = new World(confOf([1, 2, 3]), 3)
  const leader = leaderOf(world)
  const hash = await storedOn(world, 3)
  world.net.isolate(3)
  await expect(leader.write(hash)).rejects.toMatchObject({ code: 'files-copying' })
})

test('a write is refused when the term changes during the check', async () => {
  await using world = new World(confOf([1, 2, 3]), 3)
  const leader = leaderOf(world)
  const write = leader.write(await storedOn(world, 1))
  await until(() => world.net.log.length > 0, 'the voters are queried')
  leader.state.term += 1
  await expect(write).rejects.toMatchObject({ code: 'no-leader' })
})

test('a change waits for a write in progress, and for the copies of its file', async () => {
  await using world = new World(confOf([1], { learners: [2, 3] }), 3)
  const leader = leaderOf(world)
  const hash = await storedOn(world, 1)
  const commit = Promise.withResolvers<void>()
  const write = leader.write(hash, commit.promise)
  await expect(leader.change(promotion)).rejects.toMatchObject({ code: 'cluster-busy' })
  commit.resolve()
  await write
  let holders: number[] = []
  const note = async () => {
    holders = world.holders(hash)
  }
  await until(async () => !(await leader.change(promotion, [], note)))
  expect(holders.length).toBeGreaterThanOrEqual(2)
})

test('a write waits for a change in progress, and counts the new voters', async () => {
  await using world = new World(confOf([1], { learners: [2, 3] }), 3)
  const leader = leaderOf(world)
  const hash = await storedOn(world, 1)
  let write: Promise<number[]> | undefined
  await leader.change(promotion, [], async () => {
    write = leader.write(hash)
    await Bun.sleep(50)
  })
  expect((await write)?.length).toBeGreaterThanOrEqual(2)
})

test('a change is deferred while copies hang, and while too few nodes report', async () => {
  await using world = new World(confOf([1], { learners: [2, 3] }), 3)
  const leader = leaderOf(world)
  leader.refer(await storedOn(world, 1))
  for (const id of [2, 3]) world.net.link(1, id, { kind: 'hangs', afterBytes: 10 })
  expect(await leader.change(promotion)).toEqual({ type: 'copying', nodes: [2, 3], files: 1 })
  for (const id of [2, 3]) world.net.isolate(id)
  expect(await leader.change(promotion)).toEqual({ type: 'no-report', nodes: [2, 3] })
  expect(world.conf.voters).toEqual([1])
})

test('an unreachable node that may hold the last copy is removed only if given up', async () => {
  await using world = new World(confOf([1, 2, 3]), 3)
  const leader = leaderOf(world)
  leader.refer(await storedOn(world, 3))
  world.net.isolate(3)
  const removal = change(['remove', 3])
  expect(await leader.change(removal)).toEqual({ type: 'last-copy', nodes: [3], files: 1 })
  expect(await leader.change(removal, [3])).toBeUndefined()
  expect(world.conf.voters).toEqual([1, 2])
})
