/** The files of a web service on three nodes with small disks. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { randomBytes } from 'node:crypto'
import { readdirSync, rmSync, statfsSync } from 'node:fs'
import { join } from 'node:path'
import { clusterTimeoutMs } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { packages } from '../../store/sample-trees.ts'
import { until } from '../../until.ts'
import { startCluster, type TmpfsNode } from './tmpfs-cluster.ts'

let cluster: Awaited<ReturnType<typeof startCluster>>
let nodes: readonly [TmpfsNode, TmpfsNode, TmpfsNode]

beforeAll(async () => {
  cluster = await startCluster()
  nodes = cluster.nodes
})
afterAll(() => cluster[Symbol.asyncDispose]())

const lister = `const { readdirSync, readFileSync } = require('fs')
require('http').createServer((_, response) => {
  response.end(readFileSync('version') + ' ' + readdirSync('pages').sort())
}).listen(process.env.PORT)`

async function textAt(url: string): Promise<string> {
  return (await fetch(url)).text()
}

function treesOn(node: TmpfsNode): number {
  const names = readdirSync(join(node.dataDir, 'bundles'), { recursive: true, encoding: 'utf8' })
  return names.filter(name => /^trees\/sha256-\w+$/.test(name)).length
}

test('a node that missed a redeploy fetches only the change, and serves it', async () => {
  const [first, , third] = nodes
  const before = treesOn(first)
  const pages = { 'pages/kept': '', 'pages/removed': '', 'pages/folder/removed': '' }
  const own = { Procfile: 'web: node server.js', 'server.js': lister, version: 'one' }
  // Large enough to be hashed on threads, and sent in several frames.
  using workspace = new Workspace(first, { ...packages, ...pages, ...own, data: randomBytes(9e6) })
  const deploy = () => workspace.json('deploy . --app site --name web')
  expect(await textAt((await deploy()).url)).toBe('one folder,kept,removed')
  await until(() => treesOn(third) === before + 1, 'the last node has the files', clusterTimeoutMs)

  await third.stop()
  for (const name of ['removed', 'folder']) {
    rmSync(join(workspace.dir, 'pages', name), { recursive: true })
  }
  workspace.write({ version: 'two', 'pages/added': '' })
  expect(await textAt((await deploy()).url)).toBe('two added,kept')
  await third.start()
  await until(() => treesOn(third) === before + 2, 'the node has the new version', clusterTimeoutMs)
  const fetched = await third.currentMetric('fnd_bundles_fetched_bytes_total')
  expect(fetched).toBeLessThan(20_000)
  await third.api('GET', '/v2/apps')
  expect(await textAt(`${third.url}/t/site/web/`)).toBe('two added,kept')

  await workspace.ok('rollback site/web')
  expect(await textAt(`${first.url}/t/site/web/`)).toBe('one folder,kept,removed')
}, 300_000)

test('a full disk refuses the upload, which succeeds once there is room', async () => {
  const [first] = nodes
  const small = Object.fromEntries(Array.from({ length: 300 }, (_, at) => [`f/${at}`, `${at}`]))
  using workspace = new Workspace(first, { Procfile: 'web: x', data: randomBytes(5e6), ...small })
  const line = 'deploy . --app full --name web --no-check'
  first.leaveFree(74)
  expect(await workspace.fails(line)).toMatch(/out of space: the bundle needs \d MB more/)
  first.leaveFree(500)
  const { files, ffree } = statfsSync(first.dataDir)
  first.remount(`nr_inodes=${files - ffree + 100}`)
  expect(await workspace.fails(line)).toContain('out of space')
  first.remount('size=2g,nr_inodes=4000')
  await workspace.ok(line)
}, 300_000)
