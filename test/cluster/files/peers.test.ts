/** Tests bundle transfers over real peer connections (mutual TLS on loopback) and directories. */

import { afterEach, expect, test } from 'bun:test'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import pino from 'pino'
import { systemClock } from '../../../src/base/time/clock.ts'
import { bundleKind, ReplicatedBundles } from '../../../src/cluster/files/bundles.ts'
import { FileReplicator } from '../../../src/cluster/files/replicator.ts'
import { createCa } from '../../../src/cluster/join/certificates.ts'
import { Bundles } from '../../../src/store/bundles/bundles.ts'
import { codeOf } from '../../failures.ts'
import { temporaryDir } from '../../store/sample.ts'
import { until } from '../../until.ts'
import { introduce, isConnectedToAll, startPeer, stopAll, type TestPeer } from '../harness.ts'
import { confOf, limits, sample } from './world.ts'

const cleanups: (() => Promise<void> | void)[] = []
afterEach(async () => {
  for (const clean of cleanups.splice(0).reverse()) await clean()
})

async function startNodes(count: number, quorumMs = 60_000) {
  const dir = temporaryDir()
  cleanups.push(() => dir[Symbol.dispose]())
  const ca = await createCa('test', Date.now())
  const conf = confOf(Array.from({ length: count }, (_, at) => at + 1))
  const nodes = await Promise.all(
    conf.voters.map(async id => {
      const path = join(dir.path, String(id))
      const bundles = new Bundles(path)
      const handlers = { calls: {}, uploads: {}, downloads: {} }
      const peer = await startPeer({ authority: ca, nodeId: id, handlers })
      const kind = bundleKind(bundles, { all: () => new Set(), functionsOf: () => [] })
      const replicator = new FileReplicator(kind, {
        clock: systemClock,
        nodeId: id,
        peers: peer.peers,
        conf: () => conf,
        log: pino({ level: 'silent' }),
        timing: { quorumMs, retryMs: 20 },
      })
      for (const handlerKind of ['calls', 'uploads', 'downloads'] as const) {
        Object.assign(handlers[handlerKind], replicator.handlers[handlerKind])
      }
      const spread = new ReplicatedBundles(bundles, replicator)
      return { id, path, bundles, replicator, spread, peer }
    }),
  )
  cleanups.push(async () => {
    for (const { replicator } of nodes) await replicator[Symbol.asyncDispose]()
    stopAll(nodes.map(({ peer }) => peer))
  })
  const peers: TestPeer[] = nodes.map(({ peer }) => peer)
  introduce(peers)
  await until(() => peers.every(isConnectedToAll), 'the peers are connected')
  const node = (id: number) => {
    const found = nodes[id - 1]
    if (found === undefined) throw new Error(`there is no node ${id}`)
    return found
  }
  return { node, nodes }
}

test('a large bundle is copied intact to a majority, and to nodes that lack it', async () => {
  const { node, nodes } = await startNodes(3)
  const contents = new Uint8Array(6_000_000)
  for (let at = 0; at < contents.length; at += 1) contents[at] = at * 31 + (at >>> 8)
  const { hash, stream, tar } = await sample('a', [['large', contents]])
  await node(1).spread.put(hash, stream(), limits)
  const others = () => [node(2), node(3)].filter(({ bundles }) => bundles.touch(hash))
  expect(others().length).toBeGreaterThan(0)
  await until(() => others().length === 2, 'all voters have the bundle')
  const kept: Uint8Array[] = []
  for await (const chunk of node(3).bundles.tar(hash)?.chunks ?? []) kept.push(chunk)
  expect(Buffer.concat(kept).equals(tar)).toBe(true)
  const second = await sample('b', [['large', contents]])
  await node(2).bundles.put(second.hash, second.stream(), limits)
  const bundle = await node(1).spread.ensure(second.hash)
  expect(node(1).bundles.get(second.hash)).toBe(bundle)
  expect(nodes.flatMap(({ peer }) => peer.bugs)).toEqual([])
})

test('refusals and missing bundles are reported with their own errors', async () => {
  const { node, nodes } = await startNodes(3, 3000)
  const { hash, stream } = await sample('a')
  expect(await codeOf(node(1).spread.ensure(hash))).toBe('bundle-not-found')
  node(3).peer.peers.stop()
  expect(await codeOf(node(1).spread.ensure(hash))).toBe('bundle-unreachable')
  await node(2).bundles.put(hash, stream(), limits)
  expect(await codeOf(node(1).spread.ensure(hash))).toBe('ok')
  expect(await codeOf(node(1).spread.put(hash, stream(), limits))).toBe('ok')
  node(2).peer.peers.stop()
  const other = await sample('b')
  expect(await codeOf(node(1).spread.put(other.hash, other.stream(), limits))).toBe('no-quorum')
  expect(nodes.flatMap(({ peer }) => peer.bugs)).toEqual([])
})

test('a peer that disconnects during an upload leaves nothing on the receiver', async () => {
  const { node } = await startNodes(2)
  const { hash, tar } = await sample('a', [['large', new Uint8Array(5_000_000)]])
  const sender = node(1).peer.peers
  let isHalf = false
  async function* half() {
    yield tar.subarray(0, 2_000_000)
    isHalf = true
    await new Promise(() => undefined)
  }
  const upload = sender.upload(2, 'bundle.put', { hash, bytes: tar.length }, half()).then(
    () => 'ok',
    () => 'failed',
  )
  await until(() => isHalf, 'half of the bundle is sent')
  sender.stop()
  const { path } = node(2)
  await until(() => readdirSync(path).length === 0, 'the partial upload is removed')
  expect(await Promise.race([upload, Bun.sleep(10)])).not.toBe('ok')
})
