/** The durable queue on three real nodes. */

import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { type Deployed, Fnd } from '../e2e/fnd.ts'
import { detach, enqueue, Observer, stateOf, waitForResult } from '../e2e/queued.ts'
import { until } from '../until.ts'
import { cli, LocalCluster } from './local-cluster.ts'

describe('on loopback', () => {
  const observer = new Observer()
  let cluster: LocalCluster
  let fn: Deployed

  beforeAll(async () => {
    cluster = await LocalCluster.start(3)
    fn = await observer.deploy(cluster.node(0), 'job', { attempts: 1 })
    await cluster.waitUntilConverged()
  })

  afterAll(async () => {
    await cluster[Symbol.asyncDispose]()
    observer[Symbol.dispose]()
  })

  const urlAt = (at: number) => `${cluster.node(at).url}/invoke/${fn.id}`
  const transfer = () =>
    until(
      async () => (await cli(cluster.node(0), 'nodes', 'transfer')).code === 0,
      'leadership is transferred',
      30_000,
    )
  const filesAt = (at: number) => {
    const dir = join(cluster.node(at).dataDir, 'bodies')
    return readdirSync(dir).flatMap(name => (name === 'drafts' ? [] : join(dir, name)))
  }

  test('any node accepts a call, and any other serves its status URL', async () => {
    for (const at of [0, 1, 2]) {
      const { body, location } = await enqueue(urlAt(at), `via ${at}`)
      expect(body.acked_by.length).toBeGreaterThanOrEqual(2)
      const elsewhere = cluster.node((at + 1) % 3).url + new URL(location).pathname
      expect(await (await fetch(`${elsewhere}/response?wait=30`)).text()).toBe(`via ${at}`)
    }
  })

  test('a new leader repeats neither a running call nor a scheduled start', async () => {
    const call = await enqueue(urlAt(1), { hold: true })
    await observer.waitForEvents(1, call.id)
    const starts = () =>
      observer.of('1', 'fnd-schedule').map(one => one.headers['fnd-scheduled-at'])
    await cli(cluster.node(0), 'schedules', 'add', 'e2e/job', '* * * * * *')
    for (let round = 0; round < 3; round++) {
      await transfer()
      await observer.waitForEvents(starts().length + 1, '1', 'fnd-schedule')
    }
    await cli(cluster.node(0), 'schedules', 'rm', 'e2e/job')
    expect(starts()).toEqual([...new Set(starts())])
    for (const node of cluster.nodes) expect((await stateOf(node, call)).state).toBe('running')
    observer.release(call.id)
    expect(await waitForResult(cluster.node(2), call)).toMatchObject({
      state: 'done',
      attempts: [{}],
    })
    expect(observer.of(call.id)).toHaveLength(1)
  })

  test("the visitors' calls of a function keep out no token under a new leader", async () => {
    const { id } = await observer.deploy(cluster.node(0), 'small', { 'max-waiting': 1 })
    await cluster.waitUntilConverged()
    const send = (at: number, headers = {}) =>
      detach(`${cluster.node(at).url}/invoke/${id}`, '', { 'fnd-delay': '1h', ...headers })
    expect((await send(0)).status).toBe(202)
    await transfer()
    expect((await send(1)).status).toBe(429)
    expect((await send(2, { 'fnd-invoke-key': cluster.node(0).token })).status).toBe(202)
    expect((await cli(cluster.node(0), 'status')).stdout).toContain('refused calls of e2e/small')
    expect(
      (await cli(cluster.node(0), 'calls', 'cancel', '--yes', 'e2e/small', '--state', 'delayed'))
        .code,
    ).toBe(0)
  })

  test('a new leader holds a key until the attempt of a cancelled call has ended', async () => {
    const node = cluster.node(0)
    const capped = await observer.deploy(node, 'capped', { 'max-instances': 1 })
    const key = { 'fnd-key': 'k' }
    const start = async (headers = {}) => {
      const call = await enqueue(capped.url, { hold: true }, headers)
      await observer.waitForEvents(1, call.id)
      return { ...call, node: (await stateOf(node, call)).running?.node }
    }
    const first = await start(key)
    // A neighbour keeps the instance, and so the cancelled attempt, alive.
    const others = [await start()]
    while (others.at(-1)?.node !== first.node) others.push(await start())
    const next = await enqueue(capped.url, 'next', key)
    await fetch(first.location, { method: 'DELETE' })
    await transfer()
    await waitForResult(node, await enqueue(urlAt(0)))
    expect((await stateOf(node, next, 0.3)).state).toBe('waiting')
    for (const { id } of others) observer.release(id)
    for (const call of [...others, next])
      expect(await waitForResult(node, call)).toMatchObject({ state: 'done', attempts: [{}] })
  })

  test('calls go to other nodes when the function is at capacity on one', async () => {
    const one = await observer.deploy(cluster.node(0), 'one', {
      concurrency: 1,
      'max-instances': 1,
    })
    const calls = await Promise.all(
      Array.from({ length: 3 }, () => enqueue(one.url, { hold: true })),
    )
    for (const { id } of calls) await observer.waitForEvents(1, id)
    for (const { id } of calls) observer.release(id)
    for (const call of calls)
      expect((await waitForResult(cluster.node(0), call)).attempts).toHaveLength(1)
  })

  test('a backlog that one node processes slowly is shared with the others', async () => {
    const slow = await observer.deploy(cluster.node(0), 'slow', {
      concurrency: 1,
      'max-instances': 1,
    })
    await detach(`${slow.invokeUrl}/batch`, '{"body":{"sleep":200}}\n'.repeat(40))
    const { items } = await cluster.node(0).api('GET', `/fnd/v1/calls?fn_id=${slow.id}&per_page=40`)
    const nodes = new Set()
    for (const { call_id: id } of items)
      nodes.add((await waitForResult(cluster.node(0), { id })).attempts[0]?.node)
    expect(nodes.size).toBeGreaterThan(1)
  })

  test("a paused node's call runs elsewhere, and its late result is ignored", async () => {
    const call = await enqueue(urlAt(0), { hold: true, statuses: [400] })
    await observer.waitForEvents(1, call.id)
    const running = await Promise.all(cluster.nodes.map(node => node.api('GET', '/fnd/v1/status')))
    const at = running.findIndex(status => status.calls_running > 0)
    // A paused leader would lose its leases, and the attempt number would not change.
    if (running[at].role === 'leader') {
      await transfer()
      await waitForResult(cluster.node(0), await enqueue(urlAt(0)))
    }
    cluster.node(at).process.kill('SIGSTOP')
    observer.release(call.id)
    await observer.waitForEvents(2, call.id).finally(() => cluster.node(at).process.kill('SIGCONT'))
    expect((await stateOf(cluster.node(at), call, 1)).state).toBe('running')
    observer.release(call.id)
    expect(await waitForResult(cluster.node(at), call)).toMatchObject({
      state: 'done',
      attempts: [{ error: 'The node was lost' }, { status: 200 }],
    })
  })

  test('a node that missed a large body fetches it and includes it in its backup', async () => {
    const text = 'long'.repeat(50_000)
    await cluster.node(2).stop()
    const call = await enqueue(urlAt(0), text, { 'fnd-delay': '1h' })
    expect([0, 1, 2].map(at => filesAt(at).length)).toEqual([1, 1, 0])
    await cluster.node(2).start()
    await until(() => filesAt(2).length === 1, 'the missing copy is repaired', 30_000)
    for (const path of filesAt(2)) rmSync(path)
    await using restored = new Fnd()
    const file = join(restored.dir, 'backup')
    expect(await cli(cluster.node(2), 'backup', file)).toMatchObject({ code: 0 })
    expect(await cli(cluster.node(2), 'restore', file, '--data', restored.dataDir)).toMatchObject({
      code: 0,
    })
    await restored.start()
    expect(await cli(restored, 'calls', 'cancel', call.id, '--yes')).toMatchObject({ code: 0 })
    expect(await cli(restored, 'calls', 'redrive', call.id)).toMatchObject({ code: 0 })
    expect((await cli(restored, 'calls', 'result', call.id)).stdout === text).toBe(true)
  })

  test('no call is accepted without a majority', async () => {
    for (const at of [1, 2]) await cluster.node(at).stop('SIGKILL')
    const response = await detach(urlAt(0))
    expect([response.status, response.headers.has('retry-after')]).toEqual([503, true])
    for (const at of [1, 2]) await cluster.node(at).start()
    await cluster.waitUntilHealthy()
  })
})
