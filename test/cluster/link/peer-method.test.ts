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
 * Every peer method, by the command version of the first release that serves it. Older members
 * respond with `peer-method-unknown`, which the caller must handle. A name that the last release
 * calls may not change or go.
 */
const methodsSince: Readonly<Record<number, string>> = {
  3: 'bundle.get bundle.has bundle.put cluster propose snapshot.offer snapshot.put',
  5: `fn.instances lb.stats load node.usage queue.commit queue.report queue.run
      queue.running queue.survey v1.calls warm body.get body.put`,
  6: `body.has console.redeem files.scan fn.trial history keys.catch-up logs.open logs.page
      node.activity node.free-bytes node.platform node.problems node.requires-isolation
      node.version processes.change processes.report quota.use rate.counts recovery.proof
      redis.catch-up redis.clients redis.pubsub session.find tokens.catch-up
      virtual-ip.claim virtual-ip.release logs.tail release.run tree.get tree.put`,
  7: `exec.input keys.get rollouts.report state.hash state.is-intact volume.remove-path
      volume.report volume.snapshot volume.stage volume.stopping
      exec.start pack.get pack.has pack.put state.snapshot volume.copy-in`,
  8: `backup.waiting-files certificate.retry
      node.daemon release.running webhook.report rollouts.root-errors services.report
      offsite.job offsite.progress
      service.trial-databases service.unkept-files volume.make-room volume.contact
      volume.collect-files volume.replace volume.rescued-files`,
  9: 'node.network offsite.was-down service.start-result service.written',
  10: 'app.names port.found port.state volume.merge',
  11: `commands.running exec.containers exec.enter port.check-primary port.probe
      app.starts deploy-lock.uses rollouts.stop-replaced service.first-failures services.usage
      volume.snapshot-app volume.snapshot-together
      volume.claim-uploads volume.collect-uploads volume.written-upload`,
  12: 'volume.add-subfolders volume.refresh-files',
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
