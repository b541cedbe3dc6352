/** Deployed code and large bodies survive the membership changes that an operator makes. */

import { beforeEach, describe, expect, test } from 'bun:test'
import { execFileSync } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { mkdirSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { cli, clusterTimeoutMs, LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import type { Deployed, Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { shareSetup } from '../shared-setup.ts'

const digestSource = `import { createHash } from 'node:crypto'
export default { async fetch(request) {
  const body = await request.bytes()
  return new Response(createHash('sha256').update(body).digest('hex').repeat(2000))
} }`

const digestOf = (body: Uint8Array) => createHash('sha256').update(body).digest('hex')

/** The responses are too large for the log, so they become files as well. */
async function enqueue(node: Fnd, fn: Deployed, bytes: number, delay?: string) {
  const body = randomBytes(bytes)
  const response = await fetch(`${node.url}/invoke/${fn.id}`, {
    method: 'POST',
    headers: { 'fn-invoke-type': 'detached', ...(delay && { 'fnd-delay': delay }) },
    body,
  })
  await response.arrayBuffer()
  const id = response.headers.get('fn-call-id') ?? ''
  return { status: response.status, id, digest: digestOf(body) }
}

function filesOn(node: Fnd): string[] {
  const list = (folder: string) => readdirSync(join(node.dataDir, folder))
  const names = [...list('bundles'), ...list('bodies')]
  return names.filter(name => /^(sha256-\w+\.tar|[0-9a-f]{64})$/.test(name)).sort()
}

async function waitForStatus(node: Fnd, isCorrect: (text: string, code: number) => boolean) {
  let text = ''
  const check = async () => {
    const { code, stdout } = await cli(node, 'status')
    text = stdout
    return isCorrect(stdout, code)
  }
  await until(check, 'fnd status matches', clusterTimeoutMs).catch(() => {
    throw new Error(`unexpected status:\n${text}`)
  })
  return text
}

async function resultOf(node: Fnd, id: string): Promise<string> {
  let result = { code: 0, stdout: '', stderr: '' }
  const isDone = async () => {
    result = await cli(node, 'calls', 'result', id)
    return result.code === 0
  }
  await until(isDone, `call ${id} is done`, clusterTimeoutMs)
  return result.stdout.slice(0, 64)
}

test('no file is lost when a node is replaced right after two others join', async () => {
  await using cluster = await LocalCluster.prepare(3)
  const [first, second, third] = [cluster.node(0), cluster.node(1), cluster.node(2)]
  await first.start()
  const digest = await first.deploy('digest', { source: digestSource })
  const functions = new Map<string, string>()
  for (let at = 0; at < 8; at++) {
    const source = `export default () => 'f${at}' // ${randomBytes(2 ** 20).toString('hex')}`
    functions.set((await first.deploy(`f${at}`, { source })).id, `f${at}`)
  }
  const finished = await enqueue(first, digest, 10)
  await resultOf(first, finished.id)
  for (let at = 0; at < 20; at++) {
    expect((await enqueue(first, digest, 10_000_000, '3600')).status).toBe(202)
  }
  const files = filesOn(first)
  expect(files).toHaveLength(9 + 1 + 20)

  await second.start()
  await third.start()
  await cluster.waitUntilHealthy()
  const copies = new Set([...filesOn(second), ...filesOn(third)])
  expect(files.filter(name => !copies.has(name))).toEqual([])
  await waitForStatus(second, (_, code) => code === 0)
  expect(await cli(first, 'nodes', 'rm', '1')).toMatchObject({ code: 0, stderr: '' })
  expect([filesOn(second), filesOn(third)]).toEqual([files, files])

  await first.process.exited
  for (const [id, text] of functions) {
    expect(await (await fetch(`${third.url}/invoke/${id}`, { method: 'POST' })).text()).toBe(text)
  }
  expect(await resultOf(third, finished.id)).toBe(finished.digest)
}, 180_000)

test('membership changes finish under a stream of large calls, which all run', async () => {
  await using cluster = await LocalCluster.prepare(3)
  const [first, second, third] = [cluster.node(0), cluster.node(1), cluster.node(2)]
  await first.start()
  const fn = await first.deploy('digest', { source: digestSource })
  const calls: Awaited<ReturnType<typeof enqueue>>[] = []
  let [entry, isStopped] = [first, false]
  const load = (async () => {
    for (; !isStopped; await Bun.sleep(100)) calls.push(await enqueue(entry, fn, 200_000, '1'))
  })()
  await second.start()
  await third.start()
  await cluster.waitUntilHealthy()
  entry = third
  const removed = await cli(second, 'nodes', 'rm', '1')
  isStopped = true
  await load
  expect(removed).toMatchObject({ code: 0 })
  await first.process.exited
  expect(calls.filter(({ status }) => status !== 202)).toEqual([])
  for (const { id, digest } of calls) {
    const url = `/fnd/v1/calls/${id}`
    const isDone = async () => (await second.api('GET', url)).state === 'done'
    await until(isDone, `call ${id} is done`, clusterTimeoutMs)
    const response = await second.request('GET', `${url}/response`)
    expect((await response.text()).slice(0, 64)).toBe(digest)
  }
}, 180_000)

/** Hides the nodes' bodies below file systems that are too small for one. */
function withoutRoomForBodies(nodes: readonly Fnd[]): Disposable {
  const mounts = new DisposableStack()
  for (const node of nodes) {
    const dir = join(node.dataDir, 'bodies')
    mkdirSync(dir, { recursive: true })
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=64k', 'tmpfs', dir])
    mounts.defer(() => void execFileSync('umount', ['-l', dir]))
    mkdirSync(join(dir, 'drafts'))
  }
  return mounts
}

test('a learner is not promoted while a file cannot be copied, and status says so', async () => {
  await using cluster = await LocalCluster.prepare(3)
  const [first, second, third] = [cluster.node(0), cluster.node(1), cluster.node(2)]
  await first.start()
  const fn = await first.deploy('digest', { source: digestSource })
  const { id } = await enqueue(first, fn, 200_000, '3600')
  using _full = withoutRoomForBodies([second, third])
  await second.start()
  await third.start()
  const text = await waitForStatus(first, text => /node 3\) still has to copy 1 file/.test(text))
  expect(text).toMatch(/change is waiting, because 1 file must first be copied to .*node 2.*node 3/)
  expect(text).toMatch(/still has to copy 1 file: .*out of space/)
  expect(text).toContain('1 voter, 2 learners')
  const table = (await cli(second, 'nodes')).stdout
  expect(table).toMatch(/leader .* all\n.*learner .* 1 missing\n.*learner .* 1 missing\n/)

  expect((await cli(first, 'calls', 'cancel', '--yes', id)).code).toBe(0)
  expect((await cli(first, 'calls', 'drop', '--yes', id)).code).toBe(0)
  await cluster.waitUntilHealthy()
  await waitForStatus(first, (_, code) => code === 0)
}, 180_000)

function removeFiles(node: Fnd): void {
  for (const name of filesOn(node)) {
    rmSync(join(node.dataDir, name.endsWith('.tar') ? 'bundles' : 'bodies', name))
  }
}

describe('with a bundle and a body on three nodes', () => {
  let cluster: LocalCluster
  let first: Fnd
  let second: Fnd
  let third: Fnd
  let call: Awaited<ReturnType<typeof enqueue>>
  const isComplete = () => cluster.nodes.every(node => filesOn(node).length === 2)

  const setup = shareSetup(async resources => {
    cluster = resources.use(await LocalCluster.start(3))
    ;[first, second, third] = cluster.nodes as [Fnd, Fnd, Fnd]
    const fn = await first.deploy('digest', { source: digestSource })
    call = await enqueue(first, fn, 200_000, '3600')
  })
  beforeEach(() => until(isComplete, 'all nodes have both files'))

  test('deleted copies are restored without a call or a restart', async () => {
    for (const node of cluster.nodes.slice(0, 2)) removeFiles(node)
    await until(isComplete, 'the copies are restored', 30_000)
  }, 180_000)

  test('status on a follower reports too few copies until they are made', async () => {
    // The copies cannot be stored for a while, so that repair cannot hide the shortage.
    using full = withoutRoomForBodies([second, third])
    for (const node of [second, third]) expect(filesOn(node)).not.toContain(call.digest)
    const warning = /too few copies of 1 file .*node 2.*node 3/
    await waitForStatus(third, (text, code) => code === 6 && warning.test(text))
    const counts = () =>
      Promise.all(cluster.nodes.map(one => one.metric('fnd_files_under_replicated')))
    const isCounted = async () => (await counts()).toSorted().join() === '0,0,1'
    await until(isCounted, 'the leader alone counts the file', clusterTimeoutMs)
    full[Symbol.dispose]()
    await waitForStatus(third, (_, code) => code === 0)
  }, 180_000)

  test('a forced removal lists the files that only the lost node had', async () => {
    setup.discardAfterTest()
    await third.stop('SIGKILL')
    await waitForStatus(first, text => text.includes('cannot be reached'))
    const harmless = await cli(first, 'nodes', 'rm', '3')
    expect(harmless.stderr).toContain('The other nodes have all deployed code and queued calls')

    // An earlier release could leave this state: the only copies are on the dead node.
    for (const node of [first, second]) node.process.kill('SIGSTOP')
    for (const node of [first, second]) removeFiles(node)
    for (const node of [first, second]) node.process.kill('SIGCONT')
    const lost = ['the code of e2e/digest', `the body of call ${call.id} (e2e/digest)`]
    const refused = await cli(second, 'nodes', 'rm', '3')
    expect(refused.code).not.toBe(0)
    expect(refused.stderr).toContain(`would lose what no other node has: ${lost.join(', ')}`)
    const forced = await cli(second, 'nodes', 'rm', '--force', '3')
    expect(forced.code).toBe(0)
    for (const what of lost) expect(forced.stdout).toContain(`no other node has it: ${what}`)
    for (const node of [first, second]) {
      await waitForStatus(node, text => text.includes(`no node has ${lost.join(', ')}`))
    }
  }, 180_000)
})
