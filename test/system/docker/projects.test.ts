/** Projects whose functions are images, built by the `docker` command in a daemon of this test. */

import { expect, setDefaultTimeout, test } from 'bun:test'
import { chmodSync } from 'node:fs'
import { join } from 'node:path'
import { Workspace } from '../../deploy/workspace.ts'
import { makeImages } from './images.ts'
import { Registry } from './registry.ts'
import { sharedDockerNode } from './shared.ts'

setDefaultTimeout(120_000)

const { daemon, fnd } = await sharedDockerNode(
  docker => makeImages(docker, ['busybox', 'fn-static']),
  {},
)
const env = { DOCKER_HOST: daemon.host }

test('Dockerfiles, runtimes and images deploy, roll back and get secrets', async () => {
  using work = new Workspace(fnd, {
    'app.yaml': 'name: built\nfunctions: { ready: { image: "fn-static:1", pull: never } }',
    'own/func.yaml': 'schema_version: 20180708\nname: own\nversion: 0.0.1\nruntime: docker',
    'own/Dockerfile': 'FROM fn-static:1\nLABEL own=1',
    'old/func.yaml': `name: ada/old\nversion: 0.0.1\nruntime: sh\nrun_image: busybox:1
entrypoint: /bin/sh func.sh\nbuild: [cp source.sh func.sh]`,
    'old/source.sh': 'echo one $KEY',
  })
  await work.ok('deploy', { env })
  await work.ok('secrets set built KEY=k')
  for (const name of ['own', 'ready']) {
    expect(await work.get(`/t/built/${name}`, { method: 'POST', body: 'echo' })).toBe('echo')
  }
  expect(await work.get('/r/built/old')).toBe('one k\n')
  expect((await work.json('deploy', { env })).changes).toEqual([])
  work.write({ 'old/source.sh': 'echo two' })
  expect(await work.ok('diff')).toBe('~ function built/old: build changed\n')
  await work.ok('deploy old', { env })
  expect(await work.get('/r/built/old')).toBe('two\n')
  await work.ok('rollback built/old')
  expect(await work.get('/r/built/old')).toBe('one k\n')
  await work.ok('export out')
  await work.ok('diff out --prune --exit-code')
  expect(await work.fails('deploy own', { env: { PATH: '/none' } })).toContain(
    'requires docker or podman',
  )
})

test('what the build image installs arrives in the run image', async () => {
  using work = new Workspace(fnd, {
    // A stand-in for pip, so that no package index is needed.
    'tools/Dockerfile': 'FROM busybox:1\nCOPY pip3 /bin/',
    'tools/pip3': '#!/bin/sh\nmkdir $3 && cat $5 > $3/installed',
    'py/func.yaml': `runtime: python\nformat: default\nentrypoint: /bin/cat /python/installed
build: ["chmod +x ../tools/pip3", "docker build --tag tools:1 ../tools"]
build_image: tools:1\nrun_image: busybox:1`,
    'py/requirements.txt': 'fdk',
  })
  expect(await work.get((await work.json('deploy py', { env })).url)).toBe('fdk')
})

test('--push uploads the image to the registry', async () => {
  await using registry = await Registry.start({ address: daemon.gateway ?? '' })
  const { name, username, password } = registry
  using work = new Workspace(fnd, {
    '.home/.docker/config.json': registry.dockerConfig,
    'f/func.yaml': 'name: f',
    'f/Dockerfile': 'FROM fn-static:1\nLABEL pushed=1',
  })
  await work.ok('apps create f')
  await work.ok(`registries set f ${name} --username ${username} --password-stdin`, {
    stdin: password,
  })
  const { url } = await work.json(`deploy f --registry ${name} --push`, { env })
  // The container of the trial start still uses the image.
  await work.ok('stop f/f')
  await daemon.docker.getImage(`${name}/f:latest`).remove()
  await work.ok('start f/f')
  expect(await work.get(url, { method: 'POST', body: 'echo' })).toBe('echo')

  // The script stands for a second deploy, whose build ends a moment later.
  const docker = Bun.which('docker')
  work.write({
    'f/Dockerfile': 'FROM fn-static:1\nLABEL pushed=2',
    'bin/docker': `#!/bin/sh
${docker} "$@" || exit
[ "$1" != build ] || ${docker} tag fn-static:1 ${name}/f:latest`,
  })
  chmodSync(join(work.dir, 'bin/docker'), 0o755)
  const raced = { env: { ...env, PATH: join(work.dir, 'bin') } }
  expect(await work.fails(`deploy f --registry ${name} --push`, raced)).toContain(
    `another build took the name ${name}/f:latest`,
  )
})
