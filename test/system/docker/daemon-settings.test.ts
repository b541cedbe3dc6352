/** Daemons that respond like any other, but have other defaults or cannot run a container. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { Daemon } from './daemon.ts'
import { makeServiceImage, makeServiceImages } from './service-images.ts'
import { startDockerNode } from './shared.ts'

setDefaultTimeout(180_000)

const deploy = 'deploy --image like-httpd:1 --pull never --app a --name web --port 80'

test("containers do not get the daemon's defaults", async () => {
  const settings = { init: true, 'default-ipc-mode': 'shareable', 'default-shm-size': '1M' }
  await using daemon = await Daemon.start({ bridge: true, settings })
  await makeServiceImages(daemon.docker, ['httpd'])
  await using fnd = await startDockerNode(daemon)
  using work = new Workspace(fnd, {})
  await work.ok(`${deploy} --volume /data`)
  const containers = await daemon.docker.listContainers()
  expect(containers).toHaveLength(2)
  for (const { Id } of containers) {
    const { HostConfig } = await daemon.docker.getContainer(Id).inspect()
    expect(HostConfig.IpcMode).toBe('private')
    expect(HostConfig.ShmSize).toBeGreaterThanOrEqual(64 << 20)
  }
})

test('the doctor and a deploy show the output of a container that cannot run', async () => {
  // The test container has no shell for this script.
  const init = '/usr/bin/ldd'
  await using daemon = await Daemon.start({ bridge: true, settings: { 'init-path': init } })
  const env = { DOCKER_HOST: daemon.host, FND_NETWORK_POOL_SIZE: '0' }
  await using fnd = await Fnd.start(env)
  using work = new Workspace(fnd, {})
  const { code, stdout } = await work.run('doctor')
  expect(stdout).toMatch(/FAIL +container: a test container .*no such file/)
  expect(code).toBe(1)
  expect(await daemon.docker.listContainers({ all: true })).toEqual([])

  await makeServiceImages(daemon.docker, ['httpd'])
  const files = { '/hold': '#!/bin/sh\nsleep 0.3; echo not permitted >&2; exit 3' }
  await makeServiceImage(
    daemon.docker,
    'httpd',
    'fnd.io/network-holder:1',
    ['CMD ["/hold"]'],
    files,
  )
  expect((await work.run(deploy)).stderr).toContain('network has exited with code 3: not permitted')

  await fnd.stop()
  const alone = await work.run('doctor', { env })
  expect(alone.stdout).toMatch(/^This machine.*warn +container: .*no such file/s)
})
