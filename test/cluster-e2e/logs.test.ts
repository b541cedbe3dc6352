/** Any node reports the logs and instances of the whole cluster. */

import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import type { Deployed, Fnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { cli, clusterTimeoutMs, LocalCluster } from './local-cluster.ts'

setDefaultTimeout(120_000)

/** Logs the request body, if there is one. */
const source = `export default async input => {
  if (input) console.log(input)
  return 'done'
}`
const app = 'print'

let cluster: LocalCluster
let fn: Deployed

beforeAll(async () => {
  cluster = await LocalCluster.start(3)
  fn = await cluster.node(0).deploy('hello', { source }, { app, idle_timeout: 600 })
  for (const node of cluster.nodes) {
    const sees = async () => (await node.request('GET', `/v2/fns/${fn.id}`)).ok
    await until(sees, 'the function is known', clusterTimeoutMs)
  }
}, clusterTimeoutMs * 2)
afterAll(() => cluster?.[Symbol.asyncDispose]())

interface Line {
  readonly call_id: string
  readonly node: number
  readonly text: string
}

/** Calls the function through `node` and returns the call id. */
async function call(node: Fnd, text: string): Promise<string> {
  const body = text === '' ? null : JSON.stringify(text)
  const headers = { 'content-type': 'application/json' }
  const response = await fetch(`${node.url}/invoke/${fn.id}`, { method: 'POST', headers, body })
  expect([response.status, await response.text()]).toEqual([200, 'done'])
  return response.headers.get('fn-call-id') ?? ''
}

const parse = (text: string): Line[] =>
  text
    .split('\n')
    .filter(line => line !== '')
    .map(line => JSON.parse(line))

async function linesOf(node: Fnd, path: string): Promise<Line[]> {
  return parse(await (await node.request('GET', path)).text())
}

const idOf = async (node: Fnd): Promise<number> => (await node.api('GET', '/fnd/v1/status')).node_id

test('every node returns the logs of all nodes, also for a single call', async () => {
  const calls: string[] = []
  for (const [at, node] of cluster.nodes.entries()) calls.push(await call(node, `to ${at}`))
  const withoutOutput = await call(cluster.node(1), '')
  for (const node of cluster.nodes) {
    const hasArrived = async () => {
      const all = await linesOf(node, `/fnd/v1/fns/${fn.id}/logs`)
      return calls.every(id => all.some(line => line.call_id === id))
    }
    await until(hasArrived, 'all lines have arrived', clusterTimeoutMs)
    const lines = await linesOf(node, `/fnd/v1/fns/${fn.id}/logs?lines=3`)
    expect(lines.map(line => [line.call_id, line.text])).toEqual(
      calls.map((id, at) => [id, `to ${at}`]),
    )
    for (const [at, id] of calls.entries()) {
      const own = await linesOf(node, `/fnd/v1/calls/${id}/log`)
      expect(own).toEqual([lines[at] as Line])
    }
    const response = await node.request('GET', `/fnd/v1/calls/${withoutOutput}/log`)
    expect([response.status, await response.text()]).toEqual([200, ''])
    expect(response.headers.get('fnd-nodes')).toBe('1, 2, 3')
    expect(response.headers.get('fnd-missing-nodes')).toBeNull()
  }
})

test('fnd logs names the node, and distinguishes calls without output from unknown', async () => {
  const id = await call(cluster.node(2), 'for people')
  const receiver = cluster.node(0)
  const sees = async () => (await cli(receiver, 'logs', id)).stdout !== ''
  await until(sees, 'the line has arrived', clusterTimeoutMs)
  expect((await cli(receiver, 'logs', id)).stdout).toMatch(
    new RegExp(`Z node \\d ${id} stdout for people\n$`),
  )
  const withoutOutput = await cli(receiver, 'logs', await call(cluster.node(1), ''))
  expect(withoutOutput).toEqual({
    code: 0,
    stdout: '',
    stderr: 'no output is stored for this call\n',
  })
  const unknown = await cli(receiver, 'logs', '01KAB3D5Y00000000000000012')
  expect([unknown.code, unknown.stdout]).toEqual([5, ''])
  expect(unknown.stderr).toContain('Call not found: no node has a record of it')
})

test('every node lists the instances of all nodes', async () => {
  for (const node of cluster.nodes) await call(node, '')
  const seen = await Promise.all(cluster.nodes.map(node => node.api('GET', `/fnd/v1/fns/${fn.id}`)))
  for (const one of seen) {
    expect(one.instances.length).toBe(one.idle + one.busy)
    expect(one.instances.map(({ id, node }: { id: string; node: number }) => [id, node])).toEqual(
      seen[0].instances.map(({ id, node }: { id: string; node: number }) => [id, node]),
    )
  }
  const text = (await cli(cluster.node(0), 'fns', 'show', `${app}/hello`)).stdout
  expect(text).toMatch(/^where +\d on node \d/m)
})

test('the response names a frozen node instead of waiting for it', async () => {
  const text = 'still here'
  await call(cluster.node(0), text)
  const lineOf = async () =>
    (await linesOf(cluster.node(0), `/fnd/v1/fns/${fn.id}/logs`)).find(line => line.text === text)
  await until(async () => (await lineOf()) !== undefined, 'the line has arrived', clusterTimeoutMs)
  const ids = await Promise.all(cluster.nodes.map(idOf))
  // Freeze neither the node that receives the request nor the one that has the line.
  const writer = (await lineOf())?.node
  const at = ids.findLastIndex((id, each) => each > 0 && id !== writer)
  const [receiver, frozen, id] = [cluster.node(0), cluster.node(at), String(ids[at])]
  frozen.process.kill('SIGSTOP')
  try {
    for (const path of [
      `/fnd/v1/fns/${fn.id}/logs`,
      `/fnd/v1/calls/01KAB3D5Y00000000000000012/log`,
      `/fnd/v1/fns/${fn.id}?consistency=local`,
    ]) {
      const response = await receiver.request('GET', path)
      const body = await response.text()
      expect(response.headers.get('fnd-missing-nodes')).toBe(id)
      expect(body).toContain(response.status === 404 ? `node ${id} did not respond` : fn.id)
    }
    const shown = await cli(receiver, 'logs', `${app}/hello`)
    expect(shown.stderr).toBe(`warning: node ${id} did not respond; the result is incomplete\n`)
    expect(shown.stdout).toContain(text)
  } finally {
    frozen.process.kill('SIGCONT')
  }
  await cluster.waitUntilHealthy()
})

test('following the logs continues when a node is killed and restarted', async () => {
  const [receiver, , lost] = cluster.nodes as [Fnd, Fnd, Fnd]
  const abort = new AbortController()
  const response = await fetch(`${receiver.url}/fnd/v1/fns/${fn.id}/logs?follow=1&lines=0`, {
    headers: { authorization: `Bearer ${receiver.token}` },
    signal: abort.signal,
  })
  let text = ''
  const reading = (async () => {
    for await (const chunk of response.body ?? []) text += new TextDecoder().decode(chunk)
  })()
  const ended = reading.catch(() => undefined)
  const comes = (what: string) =>
    until(() => text.includes(what), `"${what}" is printed`, clusterTimeoutMs)
  for (const [at, node] of cluster.nodes.entries()) await call(node, `live ${at}`)
  for (const at of cluster.nodes.keys()) await comes(`live ${at}`)
  await lost.stop('SIGKILL')
  await comes('is missing: it cannot be reached')
  await call(receiver, 'without it')
  await comes('without it')
  await lost.start()
  const knows = async () => (await lost.request('GET', `/v2/fns/${fn.id}`)).ok
  await until(knows, 'the restarted node serves calls', clusterTimeoutMs)
  await call(lost, 'back again')
  await comes('back again')
  abort.abort()
  await ended
  const texts = parse(text.slice(0, text.lastIndexOf('\n'))).map(line => line.text)
  const printed = texts.filter(line => !line.startsWith('-----'))
  // Concurrent lines from several nodes may arrive in any order.
  expect(printed.slice(0, 3).toSorted()).toEqual(['live 0', 'live 1', 'live 2'])
  expect(printed.slice(3)).toEqual(['without it', 'back again'])
})
