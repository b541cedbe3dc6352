/** Debian 13's Docker with containerd's image store, in which a build looks like a pulled image. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { $ } from 'bun'
import { Workspace } from '../../deploy/workspace.ts'
import type { Fnd } from '../../e2e/fnd.ts'
import { withDocker } from '../hosts/systems.ts'
import { installDebian } from '../service/debian.ts'
import { Daemon } from './daemon.ts'
import { Registry } from './registry.ts'
import { makeServiceImage } from './service-images.ts'
import { startDockerNode, withoutNetworkPool } from './shared.ts'

setDefaultTimeout(900_000)

const resources = new AsyncDisposableStack()
const programDir = mkdtempSync(join(tmpdir(), 'fnd-programs-'))
const daemons = {} as Record<'laptop' | 'server', Daemon>
let pluginDir: string
let registry: Registry
let fnd: Fnd

beforeAll(async () => {
  resources.defer(() => rmSync(programDir, { recursive: true }))
  const root = await installDebian(withDocker)
  // Its runc needs a newer C library than the others, so the machine's own is used.
  for (const path of [
    'sbin/dockerd',
    'bin/docker',
    'bin/containerd',
    'bin/containerd-shim-runc-v2',
  ])
    symlinkSync(join(root, 'usr', path), join(programDir, basename(path)))
  pluginDir = join(root, 'usr/libexec/docker/cli-plugins')
  registry = resources.use(await Registry.start())
  const settings = { features: { 'containerd-snapshotter': true } }
  for (const name of ['laptop', 'server'] as const) {
    daemons[name] = resources.use(await Daemon.start({ bridge: true, programDir, settings }))
    await makeServiceImage(daemons[name].docker, 'httpd', `${registry.name}/base:1`)
  }
  const env = { ...withoutNetworkPool, FND_DOCKER_AUTH: registry.dockerConfig }
  fnd = resources.use(await startDockerNode(daemons.server, env))
})
afterAll(() => resources.disposeAsync())

function openProject(daemon: Daemon) {
  const config = { ...JSON.parse(registry.dockerConfig), cliPluginsExtraDirs: [pluginDir] }
  const work = new Workspace(fnd, {
    '.home/.docker/config.json': JSON.stringify(config),
    'web/Dockerfile': `FROM ${registry.name}/base:1\nENV PORT=80\nCOPY index.html /www/`,
  })
  const env = {
    DOCKER_HOST: daemon.host,
    PATH: `${programDir}:${process.env.PATH}`,
    HOME: join(work.dir, '.home'),
  }
  const docker = (line: string): Promise<string> =>
    $`${programDir}/docker ${line.split(' ')}`.cwd(work.dir).env(env).text()
  return Object.assign(work, {
    docker,
    async build(image: string, page: string): Promise<void> {
      work.write({ 'web/index.html': page })
      await docker(`build --tag ${image} web`)
    },
    /** Also counts how often the daemon has exported an image meanwhile. */
    async deploy(line: string, more = {}): Promise<{ stderr: string; exports: number }> {
      const since = Date.now() / 1000
      const { code, stderr } = await work.run(`deploy ${line}`, { env: { ...env, ...more } })
      expect(code, stderr).toBe(0)
      const events = await docker(
        `events --since ${since} --until ${Date.now() / 1000} --filter event=save`,
      )
      return { stderr, exports: events.split('\n').length - 1 }
    },
  })
}

test.each([
  ['on another machine', 'remote', 'laptop', {}],
  ["in the server's daemon", 'shared', 'server', {}],
  ['that only the server sees', 'unseen', 'server', { DOCKER_HOST: 'none' }],
] as const)(
  'a build %s is not replaced by what was pushed earlier',
  async (_, app, builder, env) => {
    using project = openProject(daemons[builder])
    const image = `${registry.name}/${app}:latest`
    const line = `--image ${image} --app ${app} --name web --mode service`
    await project.build(image, 'pushed')
    await project.docker(`push ${image}`)
    await project.build(image, 'fresh')
    const built = await project.docker(`images --quiet ${image}`)
    expect((await project.deploy(line, env)).exports).toBe(1)
    expect(await project.get(`/t/${app}/web/`)).toBe('fresh')
    expect(await project.docker(`images --quiet ${image}`)).toBe(built)
    expect((await project.deploy(line, env)).exports).toBe(0)
  },
)

test('an outdated copy gives way to the registry, and the deploy says so', async () => {
  using project = openProject(daemons.laptop)
  const image = `${registry.name}/copied:latest`
  const line = `--image ${image} --app copied --name web --mode service`
  for (const page of ['old', 'newer']) {
    await project.build(`${image} --tag ${page}`, page)
    await project.docker(`push ${image}`)
  }
  await project.docker(`tag old ${image}`)
  const { stderr } = await project.deploy(line)
  expect(await project.get('/t/copied/web/')).toBe('newer')
  await project.deploy(`${line} ${/the server takes another .* pass (.*)/.exec(stderr)?.[1]}`)
  expect(await project.get('/t/copied/web/')).toBe('old')
})

test('a build is exported once for all its services, and again only after a change', async () => {
  using project = openProject(daemons.laptop)
  project.write({
    'web/index.html': 'one',
    'compose.yaml':
      'name: pair\nservices: {a: {build: web, ports: [80]}, b: {build: web, ports: [80]}}',
  })
  expect((await project.deploy('compose.yaml')).exports).toBe(1)
  expect((await project.deploy('compose.yaml')).exports).toBe(0)
  project.write({ 'web/index.html': 'second' })
  expect((await project.deploy('compose.yaml')).exports).toBe(1)
  expect(await project.get('/t/pair/b/')).toBe('second')
})
