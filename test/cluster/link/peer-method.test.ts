import { expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Glob } from 'bun'
import * as is from '../../../src/base/shape.ts'
import { inBody, inHead } from '../../../src/cluster/link/formats.ts'
import { PeerHandlerRegistry } from '../../../src/cluster/link/handlers.ts'
import { PeerMethod } from '../../../src/cluster/link/peer-method.ts'
import { PeerDownload, PeerUpload } from '../../../src/cluster/link/peer-stream.ts'
import type { PeerHandlers } from '../../../src/cluster/link/types.ts'
import { ownCommandVersion } from '../../../src/store/state/codec.ts'
import { MemoryNet } from '../memory-peers.ts'

/**
 * Every peer method, under the floor or the later command version that adds it. To a new one, the
 * last release responds with `peer-method-unknown`, which the caller must handle. A name that the
 * last release calls may not change or go.
 */
const methodsSince: Readonly<Record<number, string>> = {
  12: `app.names app.starts backup.waiting-files body.get body.has body.put bundle.get bundle.has
    bundle.put certificate.retry cluster commands.running console.redeem deploy-lock.uses
    exec.containers exec.enter exec.input exec.start files.scan fn.instances fn.trial history
    keys.catch-up keys.get lb.stats load logs.open logs.page logs.tail node.activity
    node.daemon node.free-bytes node.network node.platform node.problems
    node.requires-isolation node.usage node.version offsite.job offsite.progress
    offsite.was-down pack.get pack.has pack.put port.check-primary port.found port.probe
    port.state processes.change processes.report propose queue.commit queue.report queue.run
    queue.running queue.survey quota.use rate.counts recovery.proof redis.catch-up
    redis.clients redis.pubsub release.run release.running rollouts.report rollouts.root-errors
    rollouts.stop-replaced service.first-failures service.start-result service.trial-databases
    service.unkept-files service.written services.report services.usage session.find
    snapshot.offer snapshot.put state.hash state.is-intact state.snapshot tokens.catch-up
    tree.get tree.put v1.calls virtual-ip.claim virtual-ip.release volume.add-subfolders
    volume.claim-uploads volume.collect-files volume.collect-uploads volume.contact
    volume.copy-in volume.make-room volume.merge volume.refresh-files volume.remove-path
    volume.replace volume.report volume.rescued-files volume.snapshot volume.snapshot-app
    volume.snapshot-together volume.stage volume.stopping volume.written-upload warm
    webhook.report`,
  13: 'volume.snapshot-frequent service.check-status service.last-pass',
}

/** Methods for files are defined once, with the name of the kind as their prefix. */
const fileKinds = ['body', 'bundle', 'pack']

const cwd = join(import.meta.dir, '../../../src')
const sources = Array.from(new Glob('**/*.ts').scanSync({ cwd }), path => ({
  path,
  text: readFileSync(join(cwd, path), 'utf8'),
}))

test('every peer method is listed with the command version that introduced it', () => {
  const defined = sources
    .flatMap(
      ({ text }) => text.match(/(?<=new Peer(?:Method|Upload|Download)\(\s*['`])[^'`]+/g) ?? [],
    )
    .flatMap(name =>
      name.startsWith('$') ? fileKinds.map(kind => name.replace(/^.*}/, kind)) : name,
    )
  const listed = Object.values(methodsSince).flatMap(names => names.split(/\s+/))
  expect(defined.sort()).toEqual(listed.sort())
  expect(Math.max(...Object.keys(methodsSince).map(Number))).toBeLessThanOrEqual(ownCommandVersion)
})

test('peers are called only through a definition', () => {
  const callers = sources.filter(({ text }) => /\bpeers\s*\.(call|upload|download)\(/.test(text))
  expect(callers.map(({ path }) => path).sort()).toEqual([
    'cluster/link/peer-method.ts',
    'cluster/link/peer-stream.ts',
  ])
})

const isCounted = is.object({ n: is.count })
const double = new PeerMethod('double', { request: inHead(isCounted), response: inBody(isCounted) })

function netOf(...nodes: PeerHandlers['calls'][]): MemoryNet {
  const net = new MemoryNet()
  for (const [at, calls] of nodes.entries()) net.add(at + 1, { calls, uploads: {}, downloads: {} })
  return net
}

test('a malformed request is refused, and an unknown field is not', async () => {
  const peers = netOf(
    {},
    double.serve(({ n }) => ({ n: 2 * n })),
  ).peersOf(1)
  const later = { n: 2, added: true }
  expect(await double.call(peers, 2, later)).toEqual({ n: 4 })
  for (const head of [null, {}, { n: '2' }]) {
    await expect(peers.call(2, 'double', head)).rejects.toMatchObject({ code: 'invalid-field' })
  }
})

test('nodes that are down, too old or send a malformed response are missing', async () => {
  const sending = (text: string) => ({
    double: async () => ({ head: {}, body: Buffer.from(text) }),
  })
  const good = sending('{"n":2,"added":true}')
  const net = netOf({}, good, good, {}, sending('{'), sending('{"n":null}'))
  net.isolate(3)
  const endpoint = { nodeId: 1, peers: net.peersOf(1), handlers: new PeerHandlerRegistry() }
  const { responses, missing } = await double.share(endpoint, () => ({ n: 0 }))({ n: 1 })
  expect(responses.map(({ node, value }) => `${node}: ${value.n}`)).toEqual(['1: 0', '2: 2'])
  expect(missing).toEqual([3, 4, 5, 6])
  await expect(double.call(endpoint.peers, 5, { n: 1 })).rejects.toMatchObject({
    code: 'peer-outcome-unknown',
  })
})

const putting = new PeerUpload('put', { request: isCounted, response: isCounted })
const getting = new PeerDownload('get', { request: isCounted, response: isCounted })
const bodyOf = (text: string) => new Blob([text]).stream()
const textOf = async (body: AsyncIterable<Uint8Array>) =>
  Buffer.concat(await Array.fromAsync(body)).toString()

test('a transfer carries its heads and its body, and a malformed request is refused', async () => {
  const net = netOf({})
  net.add(2, {
    calls: {},
    uploads: putting.serve(async ({ n }, body) => ({ n: n + (await textOf(body)).length })),
    downloads: getting.serve(({ n }) => ({ head: { n }, body: bodyOf('x'.repeat(n)) })),
  })
  const peers = net.peersOf(1)
  const later = { n: 2, added: true }
  expect(await putting.send(peers, 2, later, bodyOf('abc'))).toEqual({ n: 5 })
  const { head, body } = await getting.open(peers, 2, later)
  expect([head, await textOf(body)]).toEqual([{ n: 2 }, 'xx'])
  const refusal = { code: 'invalid-field' }
  await expect(peers.upload(2, 'put', { n: '2' }, bodyOf(''))).rejects.toMatchObject(refusal)
  await expect(peers.download(2, 'get', null)).rejects.toMatchObject(refusal)
})

test('a malformed response fails a transfer, and cancels the body of a download', async () => {
  const cancelled = Promise.withResolvers<void>()
  const endless = new ReadableStream<Uint8Array>({
    pull: controller => controller.enqueue(new Uint8Array(1)),
    cancel: () => cancelled.resolve(),
  })
  const peers = { upload: async () => ({}), download: async () => ({ head: {}, body: endless }) }
  const failure = { code: 'peer-outcome-unknown' }
  await expect(putting.send(peers, 2, { n: 1 }, bodyOf(''))).rejects.toMatchObject(failure)
  await expect(getting.open(peers, 2, { n: 1 })).rejects.toMatchObject(failure)
  await cancelled.promise
})
