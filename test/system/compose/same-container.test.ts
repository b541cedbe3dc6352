/** A Compose service starts the same container again, until its definition changes. */

import { expect, setDefaultTimeout, test } from 'bun:test'
import { readdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { fileRootsOf } from '../../../src/exec/docker/files/container-files.ts'
import { until } from '../../until.ts'
import { sharedDockerNode } from '../docker/shared.ts'
import { MountingStack, makeShellImage, shellService } from './mounting-stack.ts'

setDefaultTimeout(400_000)

const { daemon, fnd } = await sharedDockerNode(makeShellImage)
const waitMs = 90_000

async function idsOf(app: string, service: string): Promise<string[]> {
  const filters = { name: [`fnd-${app}-${service}-`] }
  return (await daemon.docker.listContainers({ all: true, filters })).map(({ Id }) => Id)
}

async function startOf(id: string): Promise<string | undefined> {
  const { State } = await daemon.docker.getContainer(id).inspect()
  return State.Running ? State.StartedAt : undefined
}

const savedOf = (app: string, path: string): string[] => {
  const dir = join(fnd.dataDir, 'discarded', app, 'web')
  return readdirSync(dir).map(time => readFileSync(join(dir, time, path), 'utf8'))
}

/** Runs out of memory when the test creates a file. */
const script = `echo begun $$(cat /proc/uptime); httpd -p 8080 -h /www
  until rm /www/grow 2>/dev/null; do sleep 0.2; done; exec tail /dev/zero`

test('it outlasts crashes and restarts of the program, of fnd and of Docker', async () => {
  using stack = new MountingStack(fnd, 'same', { token: 'secret', 'conf/site': 'mounted' })
  const web = shellService(['data:/data', './conf:/conf:ro'], {
    command: ['sh', '-c', script],
    secrets: ['token'],
    restart: 'always',
    mem_limit: '32m',
  })
  const top = { volumes: { data: {} }, secrets: { token: { file: 'token' } } }
  await stack.deploy({ web, other: shellService([], { restart: 'always' }) }, { top })
  await stack.sh('web', 'echo rows > /www/shop.db; echo kept > /data/file')
  const [id = ''] = await idsOf('same', 'web')
  const read = `cat /www/shop.db /data/file /conf/site /run/secrets/token
    wget -qO- --header 'X-Line: echo sibling' http://other:8080/cgi-bin/sh`.replace('\n', ';')
  let starts = 1
  const expectSame = async (cause: string, act: () => Promise<unknown>): Promise<void> => {
    const before = await startOf(id)
    await act()
    await until(async () => ![undefined, before].includes(await startOf(id)), cause, waitMs)
    const expected = 'rows\nkept\nmountedsecretsibling'
    await until(async () => (await stack.sh('web', read)) === expected, cause, waitMs)
    expect(await idsOf('same', 'web'), cause).toEqual([id])
    starts += 1
  }

  await expectSame('a crash', () => daemon.docker.getContainer(id).kill())
  await expectSame('an OOM kill', () => stack.sh('web', 'touch /www/grow'))
  await expectSame('fnd restart', () => stack.ok('restart same/web'))
  const restartedAt = await startOf(id)
  await fnd.stop('SIGKILL')
  await fnd.start()
  await until(async () => (await stack.sh('web', 'echo up')) === 'up', 'the adoption', waitMs)
  expect(await startOf(id)).toBe(restartedAt)
  await expectSame('stop and start', () => stack.ok('stop same').then(() => stack.ok('start same')))
  await expectSame('a restart of fnd', () => fnd.stop().then(() => fnd.start()))
  await expectSame('a restart of Docker', () => daemon.restart())
  await expectSame('a reboot', async () => {
    await fnd.stop('SIGKILL')
    await daemon.restart()
    rmSync(fileRootsOf(fnd.dataDir).secrets, { recursive: true })
    await fnd.start()
  })
  const logs = await stack.ok('logs same/web')
  const lines = logs.match(/begun .*/g)
  expect([lines?.length, new Set(lines).size], logs).toEqual([starts, starts])

  await stack.ok('apps rm same --recursive --yes')
  const isEmpty = async () => (await daemon.docker.listContainers({ all: true })).length === 0
  await until(isEmpty, 'the containers are removed', waitMs)
  expect(savedOf('same', 'www/shop.db')).toEqual(['rows\n'])
})

test('a new definition needs consent, and also removes a stopped container', async () => {
  using stack = new MountingStack(fnd, 'changed')
  await stack.deploy({ web: shellService([]) })
  await stack.sh('web', 'echo rows > /www/shop.db')
  const [id = ''] = await idsOf('changed', 'web')
  for (const line of ['restart changed', 'restart changed/web --stop-first']) {
    const before = await startOf(id)
    await stack.ok(line)
    expect(await stack.sh('web', 'cat /www/shop.db'), line).toBe('rows')
    expect(await startOf(id), line).not.toBe(before)
    expect(await idsOf('changed', 'web'), line).toEqual([id])
  }
  await stack.ok('stop changed')
  expect(await stack.fails('config set changed/web A=1')).toContain('/www/shop.db')
  expect(await idsOf('changed', 'web')).toEqual([id])
  await stack.ok('config set changed/web A=1 --yes')
  await stack.ok('start changed')
  expect(await stack.sh('web', 'ls /www')).not.toContain('shop.db')
  await until(async () => !(await idsOf('changed', 'web')).includes(id), 'the removal', waitMs)
  expect(savedOf('changed', 'www/shop.db')).toEqual(['rows\n'])
  await stack.ok('apps rm changed --recursive --yes')
})

test('a service that fails its health check is not replaced by an empty container', async () => {
  using stack = new MountingStack(fnd, 'sick')
  const healthcheck = {
    test: 'echo >> /www/checks; test ! -e /www/sick',
    interval: '1s',
    retries: 1,
  }
  await stack.deploy({ web: shellService([], { healthcheck }) })
  const ids = await idsOf('sick', 'web')
  await stack.sh('web', 'touch /www/sick; : > /www/checks')
  const countChecks = async () =>
    Number(await stack.sh('web', 'test -e /www/sick && wc -l < /www/checks'))
  await until(async () => (await countChecks()) >= 6, 'the check has failed repeatedly', waitMs)
  expect(await idsOf('sick', 'web')).toEqual(ids)
  await stack.ok('apps rm sick --recursive --yes')
})

test('after a restore, the service sees the restored files', async () => {
  using stack = new MountingStack(fnd, 'restored')
  await stack.deploy({ web: shellService(['data:/data']) }, { top: { volumes: { data: {} } } })
  await stack.sh('web', 'echo old > /data/file')
  const { number } = await stack.json('volumes snapshot restored/web')
  await stack.sh('web', 'echo new > /data/file')
  await stack.ok(`volumes restore restored/web ${number} --yes`)
  expect(await stack.sh('web', 'cat /data/file')).toBe('old')
  await until(async () => (await idsOf('restored', 'web')).length === 1, 'one is left', waitMs)
  await stack.ok('apps rm restored --recursive --yes')
})
