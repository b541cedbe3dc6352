/** Which services take a new build of unchanged sources, as a machine without a cache makes it. */

import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { $ } from 'bun'
import { sourceHashKey } from '../../../src/model/images/stored-image.ts'
import { Workspace } from '../../deploy/workspace.ts'
import type { Fnd } from '../../e2e/fnd.ts'
import { Daemon } from '../docker/daemon.ts'
import { Registry } from '../docker/registry.ts'
import { makeServiceImage } from '../docker/service-images.ts'
import { startDockerNode, withoutNetworkPool } from '../docker/shared.ts'

setDefaultTimeout(400_000)

const resources = new AsyncDisposableStack()
let runner: Daemon
let registry: Registry
let fnd: Fnd
beforeAll(async () => {
  runner = resources.use(await Daemon.start())
  registry = resources.use(await Registry.start())
  const daemon = resources.use(await Daemon.start({ bridge: true }))
  const env = { ...withoutNetworkPool, FND_DOCKER_AUTH: registry.dockerConfig }
  fnd = resources.use(await startDockerNode(daemon, env))
})
afterAll(() => resources.disposeAsync())

const Dockerfile = `FROM box:1
ARG COLOUR
COPY . /src
VOLUME /data
CMD cat /proc/sys/kernel/random/uuid > /www/index.html; exec httpd -f -p 8080 -h /www`

/** Returns a function that deploys without a cache, and names the services that have restarted. */
function deployerOf(work: Workspace, app: string, names: readonly string[]) {
  const boots = (): Promise<string[]> =>
    Promise.all(names.map(name => work.get(`/t/${app}/${name}/`)))
  return async (line: string): Promise<{ restarted: string; stderr: string }> => {
    await $`docker -H ${runner.host} image prune --all --force`.quiet()
    await makeServiceImage(runner.docker, 'httpd', 'box:1')
    const before = await boots()
    const { code, stderr } = await work.run(`deploy ${line}`, { env: { DOCKER_HOST: runner.host } })
    expect(code, stderr).toBe(0)
    const after = await boots()
    for (const boot of after) expect(boot).toHaveLength(37)
    return { restarted: names.filter((_, at) => before[at] !== after[at]).join(), stderr }
  }
}

test('a service with a volume keeps its image, and so does one that shares its build', async () => {
  using work = new Workspace(fnd, {
    'db/Dockerfile': Dockerfile,
    'web/Dockerfile': Dockerfile,
    'compose.yaml': `name: shop
services:
  tool: {build: db, ports: [8080], tmpfs: [/data]}
  db: {build: db, ports: [8080]}
  web: {build: web, ports: [8080], tmpfs: [/data]}`,
  })
  const deploy = deployerOf(work, 'shop', ['tool', 'db', 'web'])
  await deploy('compose.yaml')
  const { restarted, stderr } = await deploy('compose.yaml')
  expect(restarted).toBe('web')
  const flag = /^db keeps its image.* deploy with (.*)/m.exec(stderr)?.[1]
  expect((await deploy(`compose.yaml ${flag}`)).restarted).toBe('tool,db,web')
  work.write({ 'db/config/app.yaml': 'a source that is named like a project file' })
  expect((await deploy('compose.yaml')).restarted).toBe('tool,db,web')
})

test('without a project, it keeps its image until a build setting changes', async () => {
  using work = new Workspace(fnd, { 'db/Dockerfile': Dockerfile })
  const deploy = deployerOf(work, 'single', ['db'])
  const line = 'db --app single --volume /data --mode service --always-on'
  await deploy(line)
  expect((await deploy(line)).restarted).toBe('')
  for (const flag of ['--no-cache', '--build-arg COLOUR=red'])
    expect((await deploy(`${line} ${flag}`)).restarted).toBe('db')
  expect(await work.ok('fns show single/db --json')).toContain(sourceHashKey)
  await work.ok('deploy --image box:1 --app single --name db', {
    env: { DOCKER_HOST: runner.host },
  })
  expect(await work.ok('fns show single/db --json')).not.toContain(sourceHashKey)
})

test('it also keeps an image that was pushed', async () => {
  using work = new Workspace(fnd, {
    'db/Dockerfile': Dockerfile,
    '.home/.docker/config.json': registry.dockerConfig,
    'app.yaml': 'name: pushed\nservices:\n  db: {code: db, volumes: [/data], always_on: true}',
  })
  const deploy = deployerOf(work, 'pushed', ['db'])
  const line = `--push --registry ${registry.name}`
  await deploy(line)
  expect((await deploy(line)).restarted).toBe('')
  work.write({ 'db/schema.sql': '' })
  expect((await deploy(line)).restarted).toBe('db')
})

test('a locally built base is a source, and a file that is not copied is none', async () => {
  using work = new Workspace(fnd, {
    'db/Dockerfile': 'FROM shop-base\nCMD httpd -f -p 8080 -h /www',
  })
  await makeServiceImage(runner.docker, 'httpd', 'box:1')
  const deploy = () =>
    work.ok('deploy db --app based --volume /data --mode service', {
      env: { DOCKER_HOST: runner.host },
    })
  for (const text of ['old', 'new']) {
    work.write({ 'base/Dockerfile': 'FROM box:1\nCOPY index.html /www/', 'base/index.html': text })
    await $`docker -H ${runner.host} build --tag shop-base ${work.dir}/base`.quiet()
    await deploy()
    expect(await work.get('/t/based/db/')).toBe(text)
  }
  work.write({ 'db/notes.txt': '' })
  await deploy()
  expect(await work.ok('versions based/db')).toContain('v2 (current)')
})
