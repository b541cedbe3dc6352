/** 0.7.0 gave each container a copy of a writable mount, and discarded that when it stopped. */

import { expect, test } from 'bun:test'
import { chmodSync } from 'node:fs'
import { join } from 'node:path'
import { until } from '../../until.ts'
import { MountingStack, makeShellImage, shellService } from '../compose/mounting-stack.ts'
import { Daemon } from '../docker/daemon.ts'
import { makeServiceImages } from '../docker/service-images.ts'
import { startDockerNode, withoutNetworkPool } from '../docker/shared.ts'
import { binaryOf, releaseOf } from './releases.ts'

test('an upgrade restarts nothing of a stack, and its next deploy loses no file', async () => {
  const released = await binaryOf(releaseOf('a25ffae'))
  await using daemon = await Daemon.start({ bridge: true })
  await makeShellImage(daemon.docker)
  await makeServiceImages(daemon.docker, ['postgres'])
  await using fnd = await startDockerNode(daemon, withoutNetworkPool, released)
  using stack = new MountingStack(fnd, 'shop', { 'public/system/a': '1', 'site.conf': '1' })
  stack.write({ 'db.key': '' })
  chmodSync(join(stack.dir, 'db.key'), 0o600)
  const folder = './public/system:/system'
  const services = {
    db: {
      image: 'like-postgres:1',
      pull_policy: 'never',
      environment: { POSTGRES_PASSWORD: 'x' },
      volumes: ['./db.key:/db.key:ro'],
    },
    web: shellService([folder, './site.conf:/site.conf', '/cache'], { depends_on: ['db'] }),
    worker: shellService([folder], { user: 'node' }),
    apart: shellService(['./site.conf:/site.conf', '/own']),
  }
  await stack.deploy(services, { client: released })
  const all = await daemon.appContainerIds()
  expect(all).toHaveLength(4)
  await stack.sh('web', 'printf B > /system/b; printf W > /site.conf')
  await stack.sh('worker', 'printf C > /system/c')
  await stack.sh('apart', 'printf P > /site.conf')

  await fnd.stop('SIGKILL')
  await fnd.start()
  for (const name of Object.keys(services)) {
    const isAdopted = async () =>
      /has kept running/.test((await stack.run(`logs shop/${name}`)).stdout)
    await until(isAdopted, `${name} is adopted`, 90_000)
  }
  expect(await daemon.appContainerIds()).toEqual(all)

  stack.write({ 'public/system/a': '2' })
  const next = await stack.deploy(services)
  expect(next).toContain('only the owner can read /db.key;')
  expect(next).toContain('what shop/worker writes to /system is no longer discarded')
  expect(await stack.sh('worker', 'printf D > /system/d; cat /system/*')).toBe('2BCD')
  expect(await stack.sh('web', 'cat /system/* /site.conf')).toBe('2BCDW')
  expect(await stack.sh('apart', 'cat /site.conf')).toBe('P')
  expect(await stack.deploy(services)).not.toMatch(/no longer discarded|db.key;/)

  const [, ...commands] = /own copy .* run fnd (.*), fnd (.*) and fnd (.*), and/.exec(next) ?? []
  expect(commands).toHaveLength(3)
  for (const command of commands)
    await stack.ok(command.includes('merge') ? `${command} --yes` : command)
  expect(await stack.deploy(services)).not.toContain('own copy')
  expect(await stack.sh('apart', 'cat /site.conf')).toBe('W')
}, 600_000)
