/** Whichever node is asked about output and instances, it answers for all. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { type Deployed, type Fnd, until } from '../e2e/fnd.ts'
import { cli, LocalCluster, patienceMs } from './local-cluster.ts'

setDefaultTimeout(120_000)

/** With its body, if it has one. */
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
    await until(sees, 'the function is known', patienceMs)
  }
}, patienceMs * 2)
afterAll(() => cluster?.[Symbol.asyncDispose]())

interface Line {
  readonly call_id: string
  readonly node: number
  readonly text: string
}

/** The id of a call that came to `node`. */
async function call(node: Fnd, text: string): Promise<string> {
  const body = text === '' ? null : JSON.stringify(text)
  const headers = { 'content-type': 'application/json' }
  const answer = await fetch(`${node.url}/invoke/${fn.id}`, { method: 'POST', headers, body })
  expect([answer.status, await answer.text()]).toEqual([200, 'done'])
  return answer.headers.get('fn-call-id') ?? ''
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

test('each node has the lines of all, and of each call', async () => {
  const calls: string[] = []
  for (const [at, node] of cluster.nodes.entries()) calls.push(await call(node, `to ${at}`))
  const silent = await call(cluster.node(1), '')
  for (const node of cluster.nodes) {
    const isThere = async () => (await linesOf(node, `/fnd/v1/fns/${fn.id}/logs`)).length >= 3
    await until(isThere, 'all lines are there', patienceMs)
    const lines = await linesOf(node, `/fnd/v1/fns/${fn.id}/logs?lines=3`)
    expect(lines.map(line => [line.call_id, line.text])).toEqual(
      calls.map((id, at) => [id, `to ${at}`]),
    )
    for (const [at, id] of calls.entries()) {
      const own = await linesOf(node, `/fnd/v1/calls/${id}/log`)
      expect(own).toEqual([lines[at] as Line])
    }
    const answer = await node.request('GET', `/fnd/v1/calls/${silent}/log`)
    expect([answer.status, await answer.text()]).toEqual([200, ''])
    expect(answer.headers.get('fnd-nodes')).toBe('1, 2, 3')
    expect(answer.headers.get('fnd-missing-nodes')).toBeNull()
  }
})

test('the command line names the node, and tells silent calls from unknown ones', async () => {
  const id = await call(cluster.node(2), 'for people')
  const asked = cluster.node(0)
  const sees = async () => (await cli(asked, 'logs', id)).stdout !== ''
  await until(sees, 'the line is there', patienceMs)
  expect((await cli(asked, 'logs', id)).stdout).toMatch(
    new RegExp(`Z node \\d ${id} stdout for people\n$`),
  )
  const silent = await cli(asked, 'logs', await call(cluster.node(1), ''))
  expect(silent).toEqual({ code: 0, stdout: '', stderr: 'the call printed nothing that is kept\n' })
  const unknown = await cli(asked, 'logs', '01KAB3D5Y00000000000000012')
  expect([unknown.code, unknown.stdout]).toEqual([5, ''])
  expect(unknown.stderr).toContain('Call not found: no node remembers it')
})

test('each node knows the instances of all', async () => {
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

test('a node that stands still is named, and waited for a second at most', async () => {
  const text = 'still here'
  await call(cluster.node(0), text)
  const lineOf = async () =>
    (await linesOf(cluster.node(0), `/fnd/v1/fns/${fn.id}/logs`)).find(line => line.text === text)
  await until(async () => (await lineOf()) !== undefined, 'the line is there', patienceMs)
  const ids = await Promise.all(cluster.nodes.map(idOf))
  // Neither the node that is asked nor the one that has the line.
  const writer = (await lineOf())?.node
  const at = ids.findLastIndex((id, each) => each > 0 && id !== writer)
  const [asked, frozen, id] = [cluster.node(0), cluster.node(at), String(ids[at])]
  frozen.process.kill('SIGSTOP')
  try {
    for (const path of [
      `/fnd/v1/fns/${fn.id}/logs`,
      `/fnd/v1/calls/01KAB3D5Y00000000000000012/log`,
      `/fnd/v1/fns/${fn.id}?consistency=local`,
    ]) {
      const begunMs = performance.now()
      const answer = await asked.request('GET', path)
      const body = await answer.text()
      // A second, and what a busy machine takes besides.
      expect(performance.now() - begunMs).toBeLessThan(3000)
      expect(answer.headers.get('fnd-missing-nodes')).toBe(id)
      expect(body).toContain(answer.status === 404 ? `node ${id} could not be asked` : fn.id)
    }
    const shown = await cli(asked, 'logs', `${app}/hello`)
    expect(shown.stderr).toBe(`warning: node ${id} could not be asked; the others answer\n`)
    expect(shown.stdout).toContain(text)
  } finally {
    frozen.process.kill('SIGCONT')
  }
  await cluster.isWhole()
})

test('following goes on when a node is killed and comes back', async () => {
  const [asked, , lost] = cluster.nodes as [Fnd, Fnd, Fnd]
  const abort = new AbortController()
  const answer = await fetch(`${asked.url}/fnd/v1/fns/${fn.id}/logs?follow=1&lines=0`, {
    headers: { authorization: `Bearer ${asked.token}` },
    signal: abort.signal,
  })
  let text = ''
  const reading = (async () => {
    for await (const chunk of answer.body ?? []) text += new TextDecoder().decode(chunk)
  })()
  const ended = reading.catch(() => undefined)
  const comes = (what: string) => until(() => text.includes(what), `"${what}" comes`, patienceMs)
  for (const [at, node] of cluster.nodes.entries()) await call(node, `live ${at}`)
  for (const at of cluster.nodes.keys()) await comes(`live ${at}`)
  await lost.stop('SIGKILL')
  await comes('is missing: it cannot be reached')
  await call(asked, 'without it')
  await comes('without it')
  await lost.start()
  const knows = async () => (await lost.request('GET', `/v2/fns/${fn.id}`)).ok
  await until(knows, 'it serves again', patienceMs)
  await call(lost, 'back again')
  await comes('back again')
  abort.abort()
  await ended
  const texts = parse(text.slice(0, text.lastIndexOf('\n'))).map(line => line.text)
  const printed = texts.filter(line => !line.startsWith('-----'))
  // At the same time they may come from several nodes in any order.
  expect(printed.slice(0, 3).toSorted()).toEqual(['live 0', 'live 1', 'live 2'])
  expect(printed.slice(3)).toEqual(['without it', 'back again'])
})
