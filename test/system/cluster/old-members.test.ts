/** Members of a cluster that return after `fnd recover` has replaced it. */

import { expect, setDefaultTimeout, test } from 'bun:test'
import { cpSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { makeKeyPair } from '../../../src/cluster/join/certificates.ts'
import { frameKinds, jsonFrame } from '../../../src/cluster/link/frames.ts'
import { connectTls } from '../../../src/cluster/link/transport.ts'
import { makeProof } from '../../../src/cluster/recovery/proof.ts'
import { cli, clusterTimeoutMs, LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'

setDefaultTimeout(180_000)

const peerAddressOf = (node: Fnd) => String(node.environment.FND_PEER_LISTEN)
const anyPort = ['--peer-listen', '127.0.0.1:0', '--advertise', '127.0.0.1']

async function recover(node: Fnd): Promise<void> {
  await Bun.$`${binary} recover --data ${node.dataDir} --yes`.quiet()
}

async function killAll(cluster: LocalCluster): Promise<[Fnd, Fnd, Fnd]> {
  await cluster.waitUntilConverged()
  for (const node of cluster.nodes) node.process.kill('SIGKILL')
  for (const node of cluster.nodes) await node.process.exited
  return [cluster.node(0), cluster.node(1), cluster.node(2)]
}

async function expectStopped(node: Fnd): Promise<void> {
  await until(() => node.process.exitCode !== null, 'the old member stops', clusterTimeoutMs)
  expect(node.process.exitCode).toBe(1)
  expect(node.logText()).toMatch(/fnd recover made a new cluster.* To rejoin, empty its data/)
}

test('two old members stop before they run a call, stay stopped, and can rejoin', async () => {
  await using cluster = await LocalCluster.start(3)
  let runs = 0
  let isAnswering = false
  await using counter = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch: () => (isAnswering ? new Response(String(++runs)) : new Promise<Response>(() => {})),
  })
  const source = `export default async () => (await fetch('${counter.url}')).text()`
  const job = await cluster.node(0).deploy('job', { source })
  await fetch(job.invokeUrl, { method: 'POST', headers: { 'fn-invoke-type': 'detached' } })
  const [survivor, ...old] = await killAll(cluster)
  await recover(survivor)
  isAnswering = true
  await survivor.start()
  await until(() => runs === 1, 'the recovered cluster runs the call', clusterTimeoutMs)

  // Use new addresses, at which the recovered cluster does not contact them.
  await Promise.all(old.map(node => node.start(binary, anyPort)))
  for (const node of old) await expectStopped(node)
  expect(runs).toBe(1)
  expect((await cli(survivor, 'status')).stdout).toContain('1 of 1 alive')

  await survivor.stop()
  for (const node of old) await expect(node.start()).rejects.toThrow(/stays stopped/)
  await survivor.start()
  for (const node of old) {
    rmSync(node.dataDir, { recursive: true })
    await node.start()
  }
  await cluster.waitUntilHealthy()
})

test('old members are found by a recovered cluster at a new address', async () => {
  await using cluster = await LocalCluster.start(3)
  const [survivor, ...old] = await killAll(cluster)
  await recover(survivor)
  await Promise.all(old.map(node => node.start()))
  const hasLeader = async () => (await old[0].metric('fnd_raft_has_leader')) === 1
  await until(hasLeader, 'the old members form a majority', clusterTimeoutMs)
  await survivor.start(binary, anyPort)
  for (const node of old) await expectStopped(node)

  // A stopped member can still be recovered if the recovered node is lost as well.
  await survivor.stop()
  await recover(old[0])
  await old[0].start()
  await old[0].api('POST', '/v2/apps', { name: 'again' })
})

test('a node that joined the recovered cluster stops an old member too', async () => {
  await using cluster = await LocalCluster.start(3)
  const [survivor, rejoined, old] = await killAll(cluster)
  await recover(survivor)
  await survivor.start()
  await survivor.api('POST', '/v2/apps', { name: 'after' })
  rmSync(rejoined.dataDir, { recursive: true })
  await rejoined.start()
  const isReady = async () => (await fetch(`${rejoined.url}/readyz`)).ok
  await until(isReady, 'the new node has caught up', clusterTimeoutMs)
  await survivor.stop()
  await old.start()
  await expectStopped(old)
})

test('a restored backup, a forged proof and a recovered copy stop no node', async () => {
  await using cluster = await LocalCluster.start(3)
  const [first, second, third] = [cluster.node(0), cluster.node(1), cluster.node(2)]
  await using drill = new Fnd({ FND_PEER_LISTEN: peerAddressOf(third) })
  await using copy = new Fnd()
  const backup = join(drill.dir, 'fnd.backup')
  await cli(third, 'backup', backup)
  await Bun.$`${binary} restore ${backup} --data ${drill.dataDir}`.quiet()
  await third.stop()
  cpSync(third.dataDir, copy.dataDir, { recursive: true })

  await drill.start()
  const connected = await connectTls({
    host: '127.0.0.1',
    port: Number(peerAddressOf(first).split(':')[1]),
    credentials: { ca: undefined, certificate: undefined, key: undefined },
    timeoutMs: clusterTimeoutMs,
    check: () => undefined,
  })
  if (!connected.ok) throw new Error(connected.reason)
  const forged = makeProof(makeKeyPair().privateKey, 3, Date.now())
  connected.link.write(jsonFrame(frameKinds.recovery, forged))
  await Bun.sleep(2500)
  await drill.stop()
  await third.start()
  await cluster.waitUntilHealthy()

  await recover(copy)
  await copy.start()
  const isSeenByAll = async () =>
    /\(node 1\), .*\(node 2\), .*\(node 3\): a cluster recovered from a copy of node 3/.test(
      (await cli(first, 'status')).stdout,
    )
  await until(isSeenByAll, 'status reports the copy', clusterTimeoutMs)
  await third.stop()
  await Bun.sleep(2500)
  await second.api('POST', '/v2/apps', { name: 'still-here' })
  expect([first.process.exitCode, second.process.exitCode]).toEqual([null, null])
})
