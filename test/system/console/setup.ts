/** Named nodes for the console, a function, and requests to them. */

import { connect, createServer } from 'node:net'
import type { Browser } from 'playwright-core'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { binary, type Fnd } from '../../e2e/fnd.ts'
import { startBrowser } from '../clients/browser.ts'
import { Tab } from './tab.ts'

export const source = (version: number) => `export default { async fetch(request) {
  const body = await request.text()
  if (body === 'flood') {
    for (let at = 1; at <= 10_000; at++) console.log('line ' + at)
    return new Response()
  }
  console.log('got ' + body)
  if (body === 'bad address' && !process.env.FIXED) throw new Error('no such street')
  if (body.includes('bad') && !process.env.FIXED) return new Response('declined', { status: 401 })
  const text = ['v${version}', request.method, process.env.KEY, body].join(' ')
  return new Response(text, { headers: { 'content-type': 'text/html' } })
} }`

export async function startCluster(names: readonly string[]): Promise<LocalCluster> {
  // A browser on the same cores must not cause elections.
  const cluster = await LocalCluster.prepare(names.length, { FND_ELECTION_TIMEOUT: '2s' })
  try {
    for (const [at, name] of names.entries()) await cluster.node(at).start(binary, ['--name', name])
    await cluster.waitUntilHealthy()
    return cluster
  } catch (error) {
    await cluster[Symbol.asyncDispose]()
    throw error
  }
}

/** A one-time link, as `fnd console` opens it. */
export async function loginLink(node: Fnd): Promise<string> {
  return (await node.api('POST', '/fnd/v1/sessions/links')).url
}

export async function enqueue(node: Fnd, fnId: string, body: string, headers = {}) {
  const response = await fetch(`${node.url}/invoke/${fnId}`, {
    method: 'POST',
    headers: { 'fn-invoke-type': 'detached', 'content-type': 'application/json', ...headers },
    body,
  })
  if (!response.ok) throw new Error(`enqueue: ${response.status} ${await response.text()}`)
  return ((await response.json()) as { call_id: string }).call_id
}

/** Gives a Unix socket a port, so that a browser can connect to it. */
export async function startRelay(socket: string): Promise<Disposable & { port: number }> {
  const relay = createServer(client => {
    const upstream = connect(socket).on('error', () => client.destroy())
    client.on('error', () => upstream.destroy())
    client.on('close', () => upstream.destroy())
    client.pipe(upstream).pipe(client)
  })
  await new Promise<void>(resolve => relay.listen(0, '127.0.0.1', resolve))
  const { port } = relay.address() as { port: number }
  return { port, [Symbol.dispose]: () => relay.close() }
}

/** Deploys `many0/f0` to `many9/f99`. */
export async function deployMany(node: Fnd): Promise<void> {
  const image = await node.upload({ source: source(2) })
  const functions = Array.from({ length: 100 }, (_, at) => ({
    name: `f${at}`,
    image,
    triggers: [],
  }))
  for (let at = 0; at < 10; at++) {
    await node.api('POST', '/fnd/v1/projects', { name: `many${at}`, functions })
  }
}

/** One node with a project's files, and a tab that is signed in. */
export interface Scene extends AsyncDisposable {
  readonly node: Fnd
  readonly browser: Browser
  readonly work: Workspace
  readonly tab: Tab
}

export async function startScene(files: Record<string, string>): Promise<Scene> {
  await using stack = new AsyncDisposableStack()
  const browser = stack.use(await startBrowser())
  const node = stack.use(await startCluster(['n1'])).node(0)
  const work = stack.use(new Workspace(node, files))
  const tab = await Tab.open(browser, await loginLink(node))
  const owned = stack.move()
  return { node, browser, work, tab, [Symbol.asyncDispose]: () => owned.disposeAsync() }
}
