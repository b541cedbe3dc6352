/** Damaged files, wrong keys and copied data directories, on real nodes. */

import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import {
  chmodSync,
  cpSync,
  existsSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { Workspace } from '../deploy/workspace.ts'
import { Fnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { cli, clusterTimeoutMs, LocalCluster } from './local-cluster.ts'

setDefaultTimeout(2 * clusterTimeoutMs)

const code = { source: "export default () => 'GOOD ' + process.env.S" }
const body = 'GOOD'.padEnd(2_000_000, '.')
const pathOf = (node: Fnd, name: string) => join(node.dataDir, name)
const call = async (node: Fnd, name = 'f') => (await fetch(`${node.url}/t/e2e/${name}`)).text()

/** Returns the path of the queued call's body in the API. */
async function fill(node: Fnd): Promise<string> {
  const { url } = await node.deploy('f', code)
  await cli(node, 'secrets', 'set', 'e2e', 'S=secret')
  const headers = { 'fn-invoke-type': 'detached', 'fnd-delay': '1h' }
  const queued = await fetch(url, { method: 'POST', headers, body })
  return `/fnd/v1/calls/${Object(await queued.json()).call_id}/request`
}

function damageFiles(node: Fnd): void {
  for (const dir of ['bundles', 'bodies']) {
    for (const entry of readdirSync(pathOf(node, dir), { recursive: true, withFileTypes: true })) {
      const path = join(entry.parentPath, entry.name)
      if (!entry.isFile() || !readFileSync(path).includes('GOOD')) continue
      chmodSync(path, 0o600)
      writeFileSync(path, readFileSync(path, 'latin1').replace('GOOD', 'GOLD'), 'latin1')
    }
  }
}

function copyData(from: Fnd, to: string): void {
  cpSync(from.dataDir, to, { recursive: true, filter: path => path !== pathOf(from, 'run') })
}

/** The output of a node that does not keep running. */
async function refusalOf(node: Fnd): Promise<string> {
  await node.start().catch(() => undefined)
  expect(await node.process.exited).toBe(1)
  return node.logText()
}

test('a single node refuses damaged items by name, and serves the rest', async () => {
  await using node = await Fnd.start()
  const request = await fill(node)
  await node.deploy('other', { source: "export default () => 'other'" })
  damageFiles(node)
  expect(JSON.parse(await call(node))).toMatchObject({
    code: 'bundle-damaged',
    message: expect.stringContaining('the code of e2e/f'),
  })
  expect(await (await node.request('GET', request)).json()).toMatchObject({ code: 'body-damaged' })
  expect(await call(node, 'other')).toBe('other')
  expect((await cli(node, 'status')).stdout).toContain('deploy the same code again')
  const { stderr } = await cli(node, 'backup', join(node.dir, 'backup'))
  expect(stderr).toMatch(/lacks damaged files: the code of e2e\/f .* bodies\/[0-9a-f]{64}/)
  await node.upload(code)
  await until(async () => (await call(node)) === 'GOOD secret')

  await node.stop()
  rmSync(pathOf(node, 'secrets.key'))
  await node.start()
  expect((await cli(node, 'status')).stdout).toContain('cannot decrypt 1 value')
  expect(existsSync(pathOf(node, 'secrets.key'))).toBe(false)
  await cli(node, 'secrets', 'set', 'e2e', 'S=again')
  await until(async () => !(await cli(node, 'status')).stdout.includes('cannot decrypt'))
})

let cluster: LocalCluster
let request: string

beforeAll(async () => {
  cluster = await LocalCluster.start(3)
  request = await fill(cluster.node(0))
})
afterAll(() => cluster[Symbol.asyncDispose]())

test('a member replaces damaged files and keys from its peers', async () => {
  const [first, second] = [cluster.node(0), cluster.node(1)]
  await (await second.request('GET', request)).text()
  await until(() => readdirSync(pathOf(second, 'bundles')).some(name => name.endsWith('.tar')))
  await second.stop()
  damageFiles(second)
  rmSync(pathOf(second, 'admin.token'))
  writeFileSync(pathOf(second, 'secrets.key'), Buffer.alloc(32).toString('base64'))
  await second.start()
  for (const name of ['admin.token', 'secrets.key']) {
    expect(readFileSync(pathOf(second, name))).toEqual(readFileSync(pathOf(first, name)))
  }
  expect(await (await second.request('GET', request)).text()).toBe(body)
  await until(async () => (await second.metric('fnd_data_repaired_total')) === 4)
  expect(await call(second)).toBe('GOOD secret')
  expect((await cli(first, 'status')).stdout).toContain('has been repaired')
})

test('a member replaces a damaged file of a site before it serves it', async () => {
  const [first, second] = [cluster.node(0), cluster.node(1)]
  // Another test damages every file that contains GOOD, and counts the repairs.
  const files = { 'index.html': 'a page', 'large.bin': body.replace('GOOD', 'SITE') }
  using work = new Workspace(first, files)
  await work.ok('deploy . --app e2e --name site')
  const objectOf = (text: string) =>
    pathOf(second, `bundles/trees/objects/${Bun.SHA256.hash(text, 'hex')}`)
  const isServedThere = async () => {
    const headers = { authorization: `Bearer ${first.token}`, 'fnd-explain': '1' }
    const response = await fetch(`${second.url}/t/e2e/site/`, { method: 'HEAD', headers })
    return response.ok && response.headers.get('fnd-route')?.includes('warm-here') === true
  }
  for (const [name, text] of Object.entries(files)) {
    await until(isServedThere, 'the node has the site')
    writeFileSync(objectOf(text), `X${text.slice(1)}`)
    expect((await call(second, `site/${name}`)) === text).toBe(true)
    await until(async () => (await Bun.file(objectOf(text)).text().catch(String)) === text)
  }
})

test('a clone is refused, a moved node works, and an older copy stays out', async () => {
  await using own = await LocalCluster.start(3)
  const [first, third] = [own.node(0), own.node(2)]
  const address = third.environment.FND_ADVERTISE ?? ''
  await using twin = new Fnd({ FND_PEER_LISTEN: '127.0.0.1:0' })
  // This one claims the address of the original, so only the peers can notice it.
  await using exactTwin = new Fnd({ FND_PEER_LISTEN: '127.0.0.1:0', FND_ADVERTISE: address })
  await third.stop()
  for (const { dataDir } of [twin, exactTwin]) copyData(third, dataDir)
  await third.start()
  await third.api('POST', '/v2/apps', { name: 'before' })
  for (const output of await Promise.all([twin, exactTwin].map(refusalOf))) {
    expect(output).toContain(`Node 3 already runs at ${address}`)
  }

  await third.stop()
  rmSync(twin.dataDir, { recursive: true })
  renameSync(third.dataDir, twin.dataDir)
  await twin.start()
  await twin.api('POST', '/v2/apps', { name: 'moved' })
  await twin.stop()

  renameSync(exactTwin.dataDir, third.dataDir)
  expect(await refusalOf(third)).toContain('node 3 was rolled back to an older copy')
  expect(await refusalOf(third)).toContain('fnd nodes rm --force 3')
  await first.api('POST', '/v2/apps', { name: 'after' })
})
