/** Builds with podman, installed under the name `docker` as by the package podman-docker. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { chmodSync } from 'node:fs'
import { join } from 'node:path'
import { Workspace } from '../../deploy/workspace.ts'
import type { Fnd } from '../../e2e/fnd.ts'
import { Daemon } from './daemon.ts'
import { startPodman } from './podman.ts'
import { Registry } from './registry.ts'
import { makeServiceImages } from './service-images.ts'
import { startDockerNode } from './shared.ts'

let podman: Awaited<ReturnType<typeof startPodman>>
let daemon: Daemon
let registry: Registry
let fnd: Fnd

setDefaultTimeout(180_000)

beforeAll(async () => {
  podman = await startPodman()
  await makeServiceImages(podman.docker, ['httpd'])
  daemon = await Daemon.start({ bridge: true })
  registry = await Registry.start()
  fnd = await startDockerNode(daemon, { FND_DOCKER_AUTH: registry.dockerConfig })
})

afterAll(async () => {
  await fnd?.[Symbol.asyncDispose]()
  await registry?.[Symbol.asyncDispose]()
  await daemon?.stop()
  await podman?.stop()
})

/** `afterwards` runs after each command, with the shell function `real`. */
function workspaceOf(steps: string, afterwards = ''): Workspace {
  const work = new Workspace(fnd, {
    'web/Dockerfile': `FROM like-httpd:1 AS first\n${steps}
FROM like-httpd:1\nCOPY --from=first /page /page\nCMD ["/bin/cat", "/page"]`,
    'web/func.yaml': 'schema_version: 20180708\nname: web\nformat: default',
    'auth.json': registry.dockerConfig,
    'bin/docker': `#!/bin/sh
export PATH='${process.env.PATH}' REGISTRY_AUTH_FILE=\${0%/*}/../auth.json
real() { ${podman.command.join(' ')} "$@"; }
[ "$1" != build ] || set -- "$@" --network=none --ulimit=nofile=350 --ulimit=nproc=1000
real "$@" || exit
${afterwards}`,
  })
  chmodSync(join(work.dir, 'bin/docker'), 0o755)
  return work
}

async function deployAndCall(work: Workspace, flags: string, more = {}): Promise<string> {
  const env = { PATH: join(work.dir, 'bin'), ...more }
  return work.get((await work.json(`deploy web ${flags}`, { env })).url)
}

test('a changed secret is used, and only the stages of the last two builds stay', async () => {
  using work = workspaceOf('RUN --mount=type=secret,id=WORD cat /run/secrets/WORD > /page')
  const counts: number[] = []
  for (const WORD of ['one', 'two', 'three']) {
    expect(await deployAndCall(work, '--app staged --build-secret WORD', { WORD })).toBe(WORD)
    counts.push(new Set(podman.cli('images', '-aq').split('\n')).size)
  }
  expect(counts[2]).toBe(counts[1])
})

test('--push deploys its own build, although another moves the tag here and there', async () => {
  const image = `${registry.name}/web:latest`
  const move = `case $1 in
    build) real tag like-httpd:1 ${image};;
    push) real push like-httpd:1 ${image};;
  esac`
  using work = workspaceOf('RUN echo -n mine > /page', move)
  expect(await deployAndCall(work, `--app pushed --registry ${registry.name} --push`)).toBe('mine')
  expect(podman.cli('images')).not.toContain('fnd.invalid/build')
})
