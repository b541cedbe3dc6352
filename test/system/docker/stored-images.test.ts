/** Images without a registry, on two nodes with a daemon each and one without. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import pino from 'pino'
import { readConfig } from '../../../src/config/config.ts'
import { Engine } from '../../../src/exec/docker/daemon/engine.ts'
import { StoredImages } from '../../../src/exec/docker/images/stored.ts'
import { Bundles } from '../../../src/store/bundles/bundles.ts'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { runSteps, storyMs } from '../story.ts'
import { Daemon } from './daemon.ts'
import { makeImages } from './images.ts'
import { noFiles } from './no-files.ts'

setDefaultTimeout(180_000)

const resources = new AsyncDisposableStack()
const settings = { FND_DOCKER_NETWORKS: 'none', FND_NETWORK_POOL_SIZE: '0' }
let builder: Daemon
let other: Daemon
let cluster: LocalCluster
let work: Workspace
let firstDeployOutput: string

beforeAll(async () => {
  builder = resources.use(await Daemon.start())
  other = resources.use(await Daemon.start())
  await makeImages(builder.docker, ['busybox', 'fn-static'])
  const hosts = [builder.host, 'none', other.host]
  const envOf = (at: number) => ({ ...settings, DOCKER_HOST: hosts[at] ?? '' })
  cluster = resources.use(await LocalCluster.prepare(3, envOf))
  await cluster.node(0).start()
  work = resources.use(new Workspace(cluster.node(0)))
  work.write({
    'site/Dockerfile': 'FROM busybox:1\nCOPY large /\nCOPY page /\nCMD ["/bin/cat", "/page"]',
    'site/large': randomBytes(1e6),
  })
  firstDeployOutput = await deploySite('one', cluster.node(0))
})

afterAll(() => resources.disposeAsync())

const call = (node: Fnd, name: string) =>
  work.get(`${node.url}/t/shop/${name}`, { method: 'POST', body: 'echo' })
const withoutDocker = { env: { PATH: '/nonexistent' } }

async function deploySite(page: string, server: Fnd): Promise<string> {
  work.write({ 'site/page': page })
  const options = { server, env: { DOCKER_HOST: builder.host } }
  const { code, stderr } = await work.run('deploy site --app shop --format default', options)
  expect(code, stderr).toBe(0)
  return stderr
}

/** A Dockerfile deploys, and so does an image that only the server's daemon has. */
async function deployImages(): Promise<void> {
  expect(firstDeployOutput).toContain('COPY page')
  expect(await call(cluster.node(0), 'site')).toBe('one')
  await work.ok('deploy --image fn-static:1 --app shop --name echo', withoutDocker)
}

/** An export takes its image from the caller's daemon. */
async function deployExport(): Promise<void> {
  await work.ok('export out --app shop')
  await work.ok('deploy out/shop/site --app copy', { env: { DOCKER_HOST: builder.host } })
  expect(await work.get('/t/copy/site', { method: 'POST' })).toBe('one')
  await work.ok('apps rm copy --recursive --yes')
}

/** Another app cannot run it by its name, tag or id. */
async function refuseOtherApp(): Promise<void> {
  const [loaded] = await builder.docker.listImages({ filters: { label: ['fnd.io/layers'] } })
  for (const image of ['fnd.invalid/shop/site', loaded?.RepoTags?.[0], `any@${loaded?.Id}`]) {
    const refusal = await work.fails(`deploy --image ${image} --pull never`, withoutDocker)
    expect(refusal).toContain('runs only in the function')
  }
}

/** A redeploy through a node without a daemon sends only the changed layer. */
async function redeployWithoutDaemon(): Promise<void> {
  for (const node of cluster.nodes.slice(1)) await node.start()
  await cluster.waitUntilHealthy()
  await until(async () => (await work.ok('route shop/site')).includes('or Docker daemon'))
  expect(await deploySite('two', cluster.node(1))).toContain(': 0.0 MB were new')
  await cluster.waitUntilConverged()
  for (const node of cluster.nodes) expect(await call(node, 'site')).toBe('two')
}

/** Calls find the only daemon with an image that Fn's tools have deployed. */
async function findOnlyDaemon(): Promise<void> {
  const names = ['a', 'b', 'c']
  for (const name of names) {
    await cluster.node(2).create(name, 'fn-static:1', { app: 'shop', settings: { pull: 'never' } })
  }
  await cluster.waitUntilConverged()
  for (const name of names) expect(await call(cluster.node(2), name)).toBe('echo')
}

/** Every node shows an image that did not start as down. */
async function showBrokenImage(): Promise<void> {
  await work.ok('deploy --image busybox:1 --app broken --name web', withoutDocker)
  await cluster.waitUntilConverged()
  for (const server of cluster.nodes)
    expect(await work.ok('fns', { server })).toMatch(/broken\/web .*down/)
  await work.ok('apps rm broken --recursive --yes')
}

/** A node that joined runs the images after the first has gone. */
async function stopFirstNode(): Promise<void> {
  await work.ok('backup all.backup')
  await cluster.node(0).stop()
  expect(await call(cluster.node(2), 'site')).toBe('two')
  expect(await call(cluster.node(2), 'echo')).toBe('echo')
}

/** A backup has the images of earlier versions too. */
async function restoreBackup(): Promise<void> {
  await Promise.all(cluster.nodes.slice(1).map(node => node.stop()))
  await using server = new Fnd({ ...settings, DOCKER_HOST: other.host })
  await work.ok(`restore all.backup --data ${server.dataDir}`)
  await server.start()
  await work.ok('rollback shop/site', { server })
  expect(await call(server, 'site')).toBe('one')
  await server.stop()
}

/** The daemon loses an image with its bundle, and keeps those of other nodes. */
async function collectImages(): Promise<void> {
  const { dataDir } = cluster.node(2)
  const read = readConfig({}, { DOCKER_HOST: other.host })
  if (!read.ok) throw new Error(read.errors.join('; '))
  const engine = new Engine({ config: read.config.docker, onState: () => undefined })
  resources.defer(() => engine.close())
  await engine.facts()
  await using bundles = new Bundles(join(dataDir, 'bundles'))
  const { ensure, ensureWhole } = noFiles
  const files = { ensure, ensureWhole, trees: bundles.trees }
  const log = pino({ level: 'silent' })
  const stored = new StoredImages({ engine, files, dataDir, log, timeoutMs: 60_000 })
  const owners = async () => {
    const tags = (await other.docker.listImages()).flatMap(image => image.RepoTags ?? [])
    return new Set(tags.map(tag => tag.split(':')[0])).size
  }
  await stored.collect()
  expect(await owners()).toBe(2)
  await bundles.collect(new Set(), 0)
  await stored.collect()
  expect(await owners()).toBe(1)
}

test(
  'stored images follow a cluster as it grows, loses a node and is restored',
  async () => {
    await runSteps([
      deployImages,
      deployExport,
      refuseOtherApp,
      redeployWithoutDaemon,
      findOnlyDaemon,
      showBrokenImage,
      stopFirstNode,
      restoreBackup,
      collectImages,
    ])
  },
  storyMs,
)
