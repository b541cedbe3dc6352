import { describe, expect, spyOn, test } from 'bun:test'
import { readFileSync, rmSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { FndError } from '../../../src/base/errors.ts'
import { systemClock } from '../../../src/base/time/clock.ts'
import { isOnMajority } from '../../../src/cluster/files/census.ts'
import { ReplicationRound } from '../../../src/cluster/files/round.ts'
import type { ConfState } from '../../../src/raft/core/types.ts'
import { until } from '../../until.ts'
import { confOf, limits, sample, World } from './world.ts'

const failure = (promise: Promise<unknown>): Promise<FndError | undefined> =>
  promise.then(
    () => undefined,
    error => {
      if (error instanceof FndError) return error
      throw error
    },
  )

const quorumMs = 20

/** Its time stands still, so a round times out only in `timeOut`. */
class FrozenWorld extends World {
  #nowMs = 0

  constructor(conf: ConfState, count: number) {
    super(conf, count, { quorumMs })
    this.clock.monotonicMs = () => this.#nowMs
  }

  /** Lets the round of `work` time out once every voter has confirmed or refused. */
  async timeOut(work: () => Promise<unknown>): Promise<FndError | undefined> {
    using confirmed = spyOn(ReplicationRound.prototype, 'confirm')
    using refused = spyOn(ReplicationRound.prototype, 'recordRefusal')
    const hasResponded = (round: ReplicationRound, id: number) =>
      [confirmed, refused].some(({ mock }) =>
        mock.calls.some((call, at) => call[0] === id && mock.contexts[at] === round),
      )
    const isStuck = (round: ReplicationRound) =>
      !round.isOver && round.others.every(id => hasResponded(round, id))
    const failed = failure(work())
    await until(
      () =>
        Bun.peek.status(failed) !== 'pending' ||
        (refused.mock.contexts as ReplicationRound[]).some(isStuck),
      'every voter has responded',
    )
    await until(() => {
      this.#nowMs += quorumMs
      return Bun.peek.status(failed) !== 'pending'
    }, 'the round is over')
    return failed
  }
}

describe('a deploy', () => {
  test('completes when a majority of the voters has it; the rest get it later', async () => {
    await using world = new World(confOf([1, 2, 3], { learners: [4, 5] }), 5)
    const { hash, stream, tar } = await sample('a')
    world.net.link(1, 3, { kind: 'hangs', afterBytes: 100 })
    await world.member(1).spread.put(hash, stream(), limits)
    expect(world.holders(hash)).toContain(2)
    expect(world.holders(hash)).not.toContain(3)
    await until(() => world.holders(hash).length === 4, 'the learners have the bundle')
    expect(world.holders(hash)).toEqual([1, 2, 4, 5])
    const kept = readFileSync(join(world.member(4).dir, `${hash}.tar`))
    expect(new Uint8Array(kept)).toEqual(tar)
  })

  test('on a single node sends no requests', async () => {
    await using world = new World(confOf([1]), 1)
    const { hash, stream } = await sample('a')
    await world.member(1).spread.put(hash, stream(), limits)
    expect(await world.member(1).spread.confirm(hash)).toBe(true)
    expect(world.net.log).toEqual([])
  })

  test('through a learner counts only the voters', async () => {
    await using world = new FrozenWorld(confOf([1, 2, 3], { learners: [4] }), 4)
    const { hash, stream } = await sample('a')
    world.net.isolate(2)
    world.net.isolate(3)
    const error = await world.timeOut(() => world.member(4).spread.put(hash, stream(), limits))
    expect(error).toMatchObject({ code: 'no-quorum', status: 503, retryAfterS: 5 })
    expect(error?.detail).toContain('1 of 3 voters have it and 2 are needed')
    expect(world.holders(hash)).toEqual([1, 4])
  })

  test('without a majority reports why, and resumes when it is retried', async () => {
    await using world = new FrozenWorld(confOf([1, 2, 3]), 3)
    const { hash, stream } = await sample('a')
    world.net.isolate(2)
    world.net.isolate(3)
    const { spread } = world.member(1)
    const error = await world.timeOut(() => spread.put(hash, stream(), limits))
    expect(error?.code).toBe('no-quorum')
    expect(error?.detail).toContain('1 of 3 voters have it and 2 are needed')
    expect(error?.detail).toContain('node 3: node 3 cannot be reached')
    expect((await world.timeOut(() => spread.confirm(hash)))?.code).toBe('no-quorum')
    world.net.isolate(3, { kind: 'good' })
    expect(await spread.confirm(hash)).toBe(true)
    expect(world.holders(hash)).toEqual([1, 3])
  })

  test('waits for a voter that becomes reachable meanwhile', async () => {
    await using world = new World(confOf([1, 2, 3]), 3)
    const { hash, stream } = await sample('a')
    world.net.isolate(2)
    world.net.isolate(3)
    const put = world.member(1).spread.put(hash, stream(), limits)
    await until(() => world.net.log.length > 4, 'the copy was tried twice')
    expect(await Promise.race([put.then(() => 'done'), Bun.sleep(5)])).toBeUndefined()
    world.net.isolate(2, { kind: 'good' })
    await put
    expect(world.holders(hash)).toEqual([1, 2])
  })

  test('in a joint configuration needs both majorities', async () => {
    const conf = confOf([1, 2, 3], { votersOutgoing: [1, 4, 5] })
    await using world = new FrozenWorld(conf, 5)
    const { hash, stream } = await sample('a')
    world.net.isolate(4)
    world.net.isolate(5)
    const error = await world.timeOut(() => world.member(1).spread.put(hash, stream(), limits))
    expect(error?.detail).toContain('3 of 3 voters have it and 2 are needed, 1 of 3 voters')
    world.net.isolate(5, { kind: 'good' })
    expect(await world.member(1).spread.confirm(hash)).toBe(true)
  })

  test('does not send a bundle that the others have', async () => {
    await using world = new World(confOf([1, 2, 3]), 3)
    const { hash, stream } = await sample('a')
    for (const { bundles } of world.members) await bundles.put(hash, stream(), limits)
    await world.member(1).spread.put(hash, stream(), limits)
    expect(world.net.log.filter(line => line.includes('bundle.put'))).toEqual([])
  })

  test('of the same bundle twice concurrently sends it once', async () => {
    await using world = new World(confOf([1, 2]), 2)
    const { hash, stream } = await sample('a')
    const { spread, bundles } = world.member(1)
    await bundles.put(hash, stream(), limits)
    await Promise.all([spread.put(hash, stream(), limits), spread.confirm(hash)])
    expect(world.net.log.filter(line => line.endsWith('.put'))).toEqual(['1>2 bundle.put'])
  })

  test('does not count a voter that receives a corrupt copy', async () => {
    await using world = new FrozenWorld(confOf([1, 2, 3]), 3)
    const { hash, stream } = await sample('a')
    world.net.isolate(3)
    for (const link of [
      { kind: 'cuts', afterBytes: 700 },
      { kind: 'spoils', at: 520 },
    ] as const) {
      world.net.link(1, 2, link)
      const error = await world.timeOut(() => world.member(1).spread.put(hash, stream(), limits))
      expect(error?.code).toBe('no-quorum')
      expect(world.holders(hash)).toEqual([1])
    }
    world.net.link(1, 2, { kind: 'good' })
    expect(await world.member(1).spread.confirm(hash)).toBe(true)
  })

  test('has no majority without voters, as on a node that is still joining', () => {
    expect(isOnMajority({ voters: [], votersOutgoing: [] }, new Set([1]))).toBe(false)
  })
})

describe('garbage collection', () => {
  test('keeps a bundle that another node has just counted as a copy', async () => {
    await using world = new World(confOf([1, 2, 3]), 3)
    const { hash, stream } = await sample('a')
    const second = world.member(2)
    await second.bundles.put(hash, stream(), limits)
    const old = new Date(Date.now() - 7_200_000)
    utimesSync(join(second.dir, hash), old, old)
    await world.member(1).spread.put(hash, stream(), limits)
    expect(await second.bundles.collect(new Set(), 3_600_000)).toEqual([])
  })
})

describe('a missing bundle', () => {
  test('is reported as not found after every node was queried', async () => {
    await using world = new World(confOf([1, 2, 3]), 3)
    const { hash } = await sample('a')
    const error = await failure(world.member(1).spread.ensure(hash))
    expect(error?.code).toBe('bundle-not-found')
    expect(world.net.log).toEqual(['1>2 bundle.get', '1>3 bundle.get'])
  })

  test('is fetched from the nearest reachable node that has it', async () => {
    await using world = new World(confOf([1, 2, 3]), 4)
    const { hash, stream } = await sample('a')
    for (const id of [2, 3, 4]) await world.member(id).bundles.put(hash, stream(), limits)
    world.net.setRtt(1, 2, 30)
    world.net.setRtt(1, 3, 1)
    world.net.isolate(4)
    await world.member(1).spread.ensure(hash)
    expect(world.net.log).toEqual(['1>3 bundle.get'])
    expect(world.holders(hash)).toEqual([1, 2, 3, 4])
  })

  test('is fetched once for any number of calls, independently of others', async () => {
    await using world = new World(confOf([1, 2]), 2)
    const samples = await Promise.all(['a', 'b', 'c', 'd', 'e', 'f', 'g'].map(text => sample(text)))
    for (const { hash, stream } of samples) {
      await world.member(2).bundles.put(hash, stream(), limits)
    }
    const { spread } = world.member(1)
    const calls = [...samples, ...samples].map(({ hash }) => spread.ensure(hash))
    await Promise.all(calls)
    expect(world.net.log).toHaveLength(samples.length)
    expect(spread.stats).toMatchObject({ fetchedTotal: samples.length, missing: 0 })
  })

  test('comes from another node if one is cut off, sends bad bytes or hangs', async () => {
    await using world = new World(confOf([1, 2, 3, 4, 5]), 5)
    // Only the transfer that hangs gets a short timeout, so a slow machine cannot fail the others.
    world.clock.after = (delayMs, run) =>
      systemClock.after(world.net.log.at(-1) === '1>4 bundle.get' ? 20 : delayMs, run)
    const { hash, stream } = await sample('a', [['large', new Uint8Array(300_000)]])
    for (const id of [2, 3, 4, 5]) await world.member(id).bundles.put(hash, stream(), limits)
    for (const id of [2, 3, 4, 5]) world.net.setRtt(1, id, id)
    world.net.link(2, 1, { kind: 'cuts', afterBytes: 1000 })
    world.net.link(3, 1, { kind: 'spoils', at: 1537 })
    world.net.link(4, 1, { kind: 'hangs', afterBytes: 1000 })
    await world.member(1).spread.ensure(hash)
    expect(world.net.log.map(line => line.slice(0, 3))).toEqual(['1>2', '1>3', '1>4', '1>5'])
    expect(world.member(1).spread.stats).toMatchObject({ fetchFailuresTotal: 3, fetchedTotal: 1 })
  })

  test('that an unreachable node may hold gives a retryable error', async () => {
    await using world = new World(confOf([1, 2, 3]), 3)
    const { hash, stream } = await sample('a')
    await world.member(3).bundles.put(hash, stream(), limits)
    world.net.isolate(3)
    const error = await failure(world.member(1).spread.ensure(hash))
    expect(error).toMatchObject({ code: 'bundle-unreachable', status: 503, retryAfterS: 5 })
    expect(error?.detail).toBe('node 3: node 3 cannot be reached')
    world.net.isolate(3, { kind: 'good' })
    await world.member(1).spread.ensure(hash)
  })

  test('that is damaged on every holder is sent by none', async () => {
    await using world = new World(confOf([1, 2]), 2)
    const { hash, stream } = await sample('a')
    await world.member(2).bundles.put(hash, stream(), limits)
    writeFileSync(join(world.member(2).dir, `${hash}.tar`), 'other bytes')
    const error = await failure(world.member(1).spread.ensure(hash))
    expect(error?.code).toBe('bundle-not-found')
    expect(world.member(2).bundles.damaged.has(hash)).toBe(true)
  })

  test('is not served by a node where an older fnd kept no tar', async () => {
    await using world = new World(confOf([1, 2]), 2)
    const { hash, stream } = await sample('a')
    await world.member(2).bundles.put(hash, stream(), limits)
    rmSync(join(world.member(2).dir, `${hash}.tar`))
    expect((await failure(world.member(1).spread.ensure(hash)))?.code).toBe('bundle-not-found')
    expect(await world.member(2).spread.confirm(hash)).toBe(false)
  })

  test('is fetched by each scan while a function refers to it', async () => {
    await using world = new World(confOf([1, 2]), 2)
    const { hash, stream } = await sample('a')
    const { hash: dropped } = await sample('b')
    const { spread, replicator, bundles, referenced } = world.member(1)
    referenced.add(hash).add(dropped)
    expect((await replicator.scan()).missing.size).toBe(2)
    await until(() => world.net.log.length === 2, 'both fetches have failed')
    referenced.delete(dropped)
    await world.member(2).bundles.put(hash, stream(), limits)
    const { total, missing } = await replicator.scan()
    expect([total, [...missing.keys()]]).toEqual([1, [`bundle/${hash}`]])
    await until(() => spread.stats.missing === 0, 'nothing is missing')
    expect(bundles.touch(hash)).toBe(true)
    expect(world.net.log).toHaveLength(3)
  })

  test('is fetched before prefetched ones when a call waits for it', async () => {
    await using world = new World(confOf([1, 2]), 2)
    const samples = await Promise.all([...'abcdefgh'].map(text => sample(text)))
    const { spread } = world.member(1)
    for (const { hash, stream } of samples) {
      await world.member(2).bundles.put(hash, stream(), limits)
    }
    for (const { hash } of samples) spread.prefetch(hash)
    const last = samples.at(-1)?.hash ?? ''
    await spread.ensure(last)
    await until(() => world.net.heads.length === samples.length, 'all bundles are requested')
    // Four fetches were in progress when the call arrived.
    expect(world.net.heads.findIndex(head => (head as { hash: string }).hash === last)).toBe(4)
  })

  test('stops being fetched from a hanging peer when the node stops', async () => {
    const world = new World(confOf([1, 2]), 2)
    const { hash, stream } = await sample('a')
    await world.member(2).bundles.put(hash, stream(), limits)
    world.net.link(2, 1, { kind: 'hangs', afterBytes: 100 })
    const waiting = failure(world.member(1).spread.ensure(hash))
    await until(() => world.net.log.length > 0, 'the bundle is requested')
    await Bun.sleep(10)
    await world[Symbol.asyncDispose]()
    expect((await waiting)?.code).toBe('shutting-down')
    expect((await failure(world.member(1).spread.ensure(hash)))?.code).toBe('shutting-down')
  })
})

test('requests without a hash or a size are refused', async () => {
  await using world = new World(confOf([1, 2]), 2)
  const peers = world.net.peersOf(1)
  const none = (async function* () {
    yield new Uint8Array()
  })()
  expect((await failure(peers.call(2, 'bundle.has', {})))?.code).toBe('bundle-hash-invalid')
  expect((await failure(peers.download(2, 'bundle.get', null)))?.code).toBe('bundle-hash-invalid')
  const head = { hash: `sha256-${'0'.repeat(64)}`, bytes: -1 }
  expect((await failure(peers.upload(2, 'bundle.put', head, none)))?.code).toBe('invalid-field')
})
