/** Backup, restore, recover and leave, with the compiled binary against running nodes. */

import { expect, setDefaultTimeout, test } from 'bun:test'
import { randomBytes } from 'node:crypto'
import {
  copyFileSync,
  cpSync,
  existsSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { ownerOfLogin } from '../../../src/model/objects.ts'
import { SecretBox } from '../../../src/store/secrets.ts'
import { StateDb } from '../../../src/store/state/db.ts'
import { queriesOf } from '../../../src/store/state/kinds.ts'
import { clusterTimeoutMs, LocalCluster, leaderOf } from '../../cluster-e2e/local-cluster.ts'
import { binary, Fnd, programOf, rssBytes } from '../../e2e/fnd.ts'
import { reservePeerPort } from '../../launcher.ts'
import { until } from '../../until.ts'
import { killedAtEachStep } from '../store/strace.ts'
import {
  callOf,
  expectSuccess,
  fnd,
  mib,
  runAgainst,
  source,
  status,
  untilLeads,
  wipe,
} from './recover-setup.ts'

setDefaultTimeout(240_000)

async function apps(node: Fnd): Promise<string[]> {
  const { items } = await node.api('GET', '/v2/apps?per_page=100')
  return (items as { name: string }[]).map(({ name }) => name)
}
const idOf = async (node: Fnd): Promise<number> => (await status(node)).node_id
const votersOf = async (node: Fnd): Promise<number[]> => (await status(node)).cluster.voters

const untilServes = (node: Fnd, fnId: string) =>
  until(async () => (await callOf(node, fnId)) === '200 kept', 'the node has the bundle')

/** Creates apps through all nodes in turn until stopped, and collects the acknowledged ones. */
function startWriter(nodes: readonly Fnd[]) {
  const names: string[] = []
  let isStopped = false
  const running = (async () => {
    for (let at = 0; !isStopped; at += 1) {
      const name = `written-${String(at).padStart(5, '0')}`
      const node = nodes[at % nodes.length]
      if (node === undefined) return
      const result = await node.request('POST', '/v2/apps', { name })
      if (result.ok) names.push(name)
      await Bun.sleep(10)
    }
  })()
  const stop = async () => {
    isStopped = true
    await running
    return names
  }
  return { names, stop }
}

/** Kills `fnd recover` at some of its system calls, and then runs it to completion. */
async function expectRecoveryRepeatable(node: Fnd, id: number): Promise<void> {
  const recover = (dir: string) => ['recover', '--data', dir, '--yes']
  const stride = 6
  let runs = 0
  for (const copy of killedAtEachStep(node.dataDir, dir => [binary, ...recover(dir)], stride)) {
    runs += 1
    await expectSuccess(fnd(node, ...recover(copy)))
    using db = new StateDb(join(copy, 'store', 'state.db'))
    expect(db.confState.voters).toEqual([id])
    expect(
      queriesOf(db.rows)
        .nodes()
        .map(row => row.id),
    ).toEqual([id])
  }
  // The last run is not killed.
  expect((runs - 1) * stride).toBeGreaterThan(10)
}

test('a survivor recovers with all its data, however often that is interrupted', async () => {
  await using cluster = await LocalCluster.start(3)
  const [first, second, third] = [cluster.node(0), cluster.node(1), cluster.node(2)]
  const deployed = await first.deploy('kept', source('kept'))
  const writes = startWriter(cluster.nodes)
  await until(() => writes.names.length > 20, 'some writes are acknowledged', clusterTimeoutMs)
  const names = await writes.stop()
  await cluster.waitUntilConverged()
  await untilServes(second, deployed.id)
  const before = await status(second)
  for (const node of cluster.nodes) await node.stop('SIGKILL')

  const warned = await fnd(second, 'recover', '--data', second.dataDir)
  expect(warned.code).toBe(2)
  expect(warned.text).toContain(`belongs to node ${before.node_id} of cluster ${before.cluster_id}`)
  expect(warned.text).toMatch(/log ends at entry \d+ of term \d+, and is applied up to entry \d+/)
  const old = join(second.dir, 'old')
  cpSync(join(second.dataDir, 'cluster'), old, { recursive: true })
  await expectRecoveryRepeatable(second, before.node_id)
  const text = await expectSuccess(fnd(second, 'recover', '--data', second.dataDir, '--yes'))
  expect(text).toContain('is a cluster of one')
  expect(readdirSync(join(second.dataDir, 'cluster'))).toEqual(
    readdirSync(old).filter(name => name === 'uuid'),
  )
  // Simulate a recovery that was interrupted before its last step.
  rmSync(join(second.dataDir, 'cluster'), { recursive: true })
  cpSync(old, join(second.dataDir, 'cluster'), { recursive: true })
  await expect(second.start()).rejects.toThrow(/If fnd recover was interrupted, run it again/)
  await expectSuccess(fnd(second, 'recover', '--data', second.dataDir, '--yes'))

  await second.start()
  await untilLeads(second)
  const after = await status(second)
  expect(after.cluster_id).not.toBe(before.cluster_id)
  expect([after.node_id, after.cluster.voters]).toEqual([before.node_id, [before.node_id]])
  expect(await callOf(second, deployed.id)).toBe('200 kept')
  expect((await apps(second)).slice(0, names.length + 1)).toEqual(['e2e', ...names].sort())
  await second.api('POST', '/v2/apps', { name: 'after' })

  wipe(first)
  wipe(third)
  const address = String(second.environment.FND_PEER_LISTEN)
  await third.start(binary, ['--join', address])
  await first.start(binary, ['--join', address])
  await cluster.waitUntilHealthy()
  await cluster.waitUntilConverged()
  for (const node of cluster.nodes) {
    expect(await apps(node)).toContain('after')
    await untilServes(node, deployed.id)
  }
})

test('a backup taken during writes, on a node without the code, can be restored', async () => {
  await using cluster = await LocalCluster.start(3)
  const [first, second, third] = [cluster.node(0), cluster.node(1), cluster.node(2)]
  const deployed = await first.deploy('kept', source('kept'))
  const login = { username: 'ada', password: 'open sesame' }
  const path = `/fnd/v1/apps/${deployed.appId}/registries/registry.example`
  await first.api('PUT', path, login)
  await cluster.waitUntilConverged()
  // A node that makes a backup fetches the files that it lacks.
  await third.stop()
  rmSync(join(third.dataDir, 'bundles'), { recursive: true })
  await third.start()
  await cluster.waitUntilHealthy()
  const writes = startWriter(cluster.nodes)
  await until(() => writes.names.length > 20, 'some writes are acknowledged', clusterTimeoutMs)
  const earlier = [...writes.names]
  const file = join(third.dir, 'saved.backup')
  await expectSuccess(runAgainst(third, 'backup', file))
  await writes.stop()
  await third.api('POST', '/v2/apps', { name: 'later' })
  expect(statSync(file).mode & 0o777).toBe(0o600)
  expect(readdirSync(join(third.dataDir, 'store', 'snapshots'))).toEqual([])
  const old = await status(third)
  const token = third.token
  for (const node of cluster.nodes) await node.stop('SIGKILL')
  wipe(first)
  wipe(second)
  rmSync(third.dataDir, { recursive: true })

  await expectSuccess(fnd(third, 'restore', file, '--data', third.dataDir))
  {
    using db = new StateDb(join(third.dataDir, 'store', 'state.db'))
    const [sealed] = queriesOf(db.rows).registries(deployed.appId)
    if (sealed === undefined) throw new Error('the credentials are missing')
    const opened = new SecretBox(third.dataDir).open(sealed.sealed, ownerOfLogin(sealed))
    expect(JSON.parse(opened ?? '{}').password).toBe(login.password)
  }
  await third.start()
  await untilLeads(third)
  expect((await status(third)).cluster_id).not.toBe(old.cluster_id)
  expect(third.token).toBe(token)
  expect(await callOf(third, deployed.id)).toBe('200 kept')
  expect(await apps(third)).toEqual(expect.arrayContaining(earlier))
  expect(await apps(third)).not.toContain('later')
  const address = String(third.environment.FND_PEER_LISTEN)
  for (const node of [first, second]) await node.start(binary, ['--join', address])
  await cluster.waitUntilHealthy()
  await cluster.waitUntilConverged()
  await first.stop('SIGKILL')
  await untilServes(second, deployed.id)
})

test('a truncated or corrupt backup is refused, and leaves no files', async () => {
  await using node = await Fnd.start()
  await node.deploy('kept', programOf('console.log(1)'))
  const file = join(node.dir, 'saved.backup')
  await expectSuccess(runAgainst(node, 'backup', file))
  const { size } = statSync(file)
  const original = readFileSync(file)
  const target = join(node.dir, 'restored')
  const before = readdirSync(node.dir).length + 1
  for (let piece = 0; piece < 4; piece += 1) {
    const bad = join(node.dir, 'bad.backup')
    copyFileSync(file, bad)
    truncateSync(bad, Math.floor((size * piece) / 4))
    const cut = await fnd(node, 'restore', bad, '--data', target)
    expect({ ...cut, exists: existsSync(target) }).toMatchObject({ code: 1, exists: false })
    expect(cut.text).toContain('Invalid backup: ')
    const corrupt = Buffer.from(original)
    const at = Math.floor((size * (piece + 0.5)) / 4)
    for (let byte = at; byte < at + 600; byte += 1) corrupt[byte] = (corrupt[byte] ?? 0) ^ 255
    writeFileSync(bad, corrupt)
    const damaged = await fnd(node, 'restore', bad, '--data', target)
    expect({ ...damaged, exists: existsSync(target) }).toMatchObject({ code: 1, exists: false })
    expect(damaged.text).toContain('Invalid backup: ')
  }
  expect(readdirSync(node.dir)).toHaveLength(before)
  await expectSuccess(fnd(node, 'restore', file, '--data', target))
})

test('a large backup is not buffered in memory, however slowly it is read', async () => {
  await using node = await Fnd.start({ FND_SPARE_WORKERS: '0' })
  const blob = Buffer.concat([randomBytes(mib), Buffer.alloc(159 * mib)]).toString('latin1')
  await node.deploy('large', { program: '#!/bin/sh\n', files: { blob } })
  // Restart, so that garbage from the deploy is not measured.
  await node.stop()
  await node.start()
  await untilLeads(node)
  const rss = rssBytes(node.pid)
  let peak = rss
  const response = await node.request('GET', '/fnd/v1/backup')
  let bytes = 0
  let seen = 0
  for await (const chunk of response.body ?? []) {
    bytes += chunk.length
    if (bytes < 32 * mib) await Bun.sleep(1)
    if (bytes - seen < 4 * mib) continue
    seen = bytes
    peak = Math.max(peak, rssBytes(node.pid))
  }
  expect(bytes).toBeGreaterThan(160 * mib)
  expect(peak - rss).toBeLessThan(100 * mib)
  // A client that disconnects, or never reads, leaves no copy behind.
  const left = new AbortController()
  const headers = { authorization: `Bearer ${node.token}` }
  const broken = await fetch(`${node.url}/fnd/v1/backup`, { headers, signal: left.signal })
  await broken.body?.getReader().read()
  const snapshots = () => readdirSync(join(node.dataDir, 'store', 'snapshots'))
  expect(snapshots()).toHaveLength(1)
  left.abort()
  await node.request('HEAD', '/fnd/v1/backup')
  await until(() => snapshots().length === 0, 'the copies are removed', clusterTimeoutMs)
})

test('lost code is reported, and the rest is saved and restored through pipes', async () => {
  await using node = await Fnd.start()
  await node.deploy('lost', source('lost'))
  const kept = await node.deploy('kept', source('kept'))
  const { image } = await node.api(
    'GET',
    `/v2/fns/${(await node.deploy('also', source('gone'))).id}`,
  )
  await node.stop()
  const hash = String(image).slice('bundle:'.length)
  for (const name of [hash, `${hash}.tar`]) {
    rmSync(join(node.dataDir, 'bundles', name), { recursive: true })
  }
  await node.start()
  const variables = { ...node.environment, FND_URL: node.url, FND_TOKEN: node.token }
  const piped = Bun.spawn(['sh', '-c', '"$0" backup - | "$0" restore - --data piped', binary], {
    env: variables,
    cwd: node.dir,
    stdout: 'ignore',
    stderr: 'pipe',
  })
  const output = await new Response(piped.stderr).text()
  expect({ code: await piped.exited, output }).toMatchObject({ code: 0 })
  expect(output).toContain('the backup lacks the code of some apps, because no node has it')
  expect(output).toContain(`bundle:${hash}`)
  await node.stop()
  wipe(node)
  renameSync(join(node.dir, 'piped'), node.dataDir)
  await node.start()
  expect(await callOf(node, kept.id)).toBe('200 kept')
})

test('a leader that leaves finishes its calls, and says why it cannot restart', async () => {
  await using cluster = await LocalCluster.start(3)
  const member = String(cluster.node(1).environment.FND_PEER_LISTEN)
  await using fourth = await Fnd.start({ FND_JOIN: member, ...(await reservePeerPort()) })
  const slow = 'export default async () => { await Bun.sleep(3000); return "done" }'
  const deployed = await cluster.node(0).deploy('slow', { source: slow })
  await cluster.waitUntilConverged()
  const leaving = await leaderOf(cluster.nodes)
  const rest = [...cluster.nodes.filter(node => node !== leaving), fourth]
  const id = await idOf(leaving)
  const calls = Array.from({ length: 3 }, () => callOf(leaving, deployed.id))
  const busy = async () => (await leaving.describe(deployed.id)).busy > 0
  await until(busy, 'calls run', clusterTimeoutMs)
  const process = leaving.process
  await expectSuccess(runAgainst(leaving, 'leave'))
  expect(await process.exited).toBe(0)
  expect(await Promise.all(calls)).toEqual(calls.map(() => '200 done'))

  for (const node of rest) {
    const isOut = async () => !(await votersOf(node)).includes(id)
    await until(isOut, 'the node is removed', clusterTimeoutMs)
    await until(
      async () => (await votersOf(node)).length % 2 === 1,
      'the number of voters is odd',
      clusterTimeoutMs,
    )
    await node.api('POST', '/v2/apps', { name: `after-${rest.indexOf(node)}` })
  }
  // Its data directory is no longer usable, and fnd says so.
  const started = leaving.start()
  await started.catch(() => undefined)
  expect(await leaving.process.exited).toBe(1)
  expect(leaving.logText()).toContain(`Node ${id} was removed from the cluster`)
  expect(leaving.logText()).toContain('Empty its data directory and start it with --join')
  expect(await votersOf(rest[0] as Fnd)).not.toContain(id)
  wipe(leaving)
  await leaving.start(binary, ['--join', String(rest[0]?.environment.FND_PEER_LISTEN)])
  expect(await idOf(leaving)).not.toBe(id)
  const isServing = async () => (await callOf(leaving, deployed.id)) === '200 done'
  await until(isServing, 'it serves as a new node', clusterTimeoutMs)
})
