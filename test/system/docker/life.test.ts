/** The container lifecycle: normal, failing and hostile containers, and those of a killed fnd. */

import { afterEach, beforeEach, describe, expect, test } from 'bun:test'
import { createHash } from 'node:crypto'
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { instanceLabel, nodeLabel } from '../../../src/exec/docker/container/container-spec.ts'
import { socketDirName } from '../../../src/exec/docker/files/socket-dirs.ts'
import { listenInNetworkOf } from '../../../src/exec/docker/network/enter-network.ts'
import type { Driver, StartSpec } from '../../../src/exec/driver.ts'
import { Collector, call, noSignal, refusal, specOf } from '../../contract/driver.ts'
import { call as exchanged, limits } from '../../exec/docker/bridge-harness.ts'
import { until } from '../../until.ts'
import { openDockerDriver } from './docker-driver.ts'
import { makeImage, makeImages } from './images.ts'
import { sharedDaemon } from './shared.ts'

let dataDir = ''
let output = new Collector()
const open: AsyncDisposable[] = []
const bad = ['fn-no-entrypoint', 'fn-no-command', 'fn-exits', 'fn-never', 'fn-oom'] as const

const good = ['fn-oom-call', 'fn-static', 'fn-contract', 'busybox', 'fn-default'] as const
const daemon = await sharedDaemon(docker => makeImages(docker, [...bad, ...good]))
beforeEach(() => {
  dataDir = mkdtempSync(join(tmpdir(), 'fnd-life-'))
  output = new Collector()
})
afterEach(async () => {
  for (const parts of open.splice(0)) await parts[Symbol.asyncDispose]()
  expect(await containers()).toEqual([])
  expect(mounts()).toEqual([])
  rmSync(dataDir, { recursive: true })
})

/** The lock keeps two running nodes from sharing a data directory. */
function dataDirOf(nodeId: string): string {
  return nodeId === 'me' ? dataDir : join(dataDir, nodeId)
}

async function driverOn(env: Record<string, string> = {}, nodeId = 'me'): Promise<Driver> {
  const settings = { DOCKER_HOST: daemon.host, FND_NETWORK_POOL_SIZE: '0', ...env }
  const own = dataDirOf(nodeId)
  mkdirSync(own, { recursive: true })
  const parts = await openDockerDriver({ env: settings, output, nodeId, dataDir: own })
  open.push(parts)
  return parts.driver
}

/** Names of all containers of the daemon, running or not. */
async function containers(): Promise<string[]> {
  const all = await daemon.docker.listContainers({ all: true })
  return all.map(({ Names }) => Names[0] ?? '').sort()
}

function mounts(): string[] {
  const lines = readFileSync('/proc/self/mountinfo', 'utf8').split('\n')
  return lines.filter(line => line.includes(dataDir))
}

const baseName = (nodeId: string) =>
  `iofs-${createHash('sha256').update(nodeId).digest('hex').slice(0, 12)}`

const small = (image: string, overrides: Partial<StartSpec> = {}) =>
  specOf(image, { memoryMb: 32, ...overrides })

describe('a failed start reports its reason and leaves nothing', () => {
  const startsMs = { FND_HOT_START_TIMEOUT_MSECS: '20000' }
  const failures: [(typeof bad)[number], string, RegExp][] = [
    ['fn-no-entrypoint', 'init-failed', /\/nothing\/here/],
    ['fn-no-command', 'init-failed', /no command/i],
    ['fn-exits', 'init-failed', /exit code 3: cannot start today/],
    ['fn-oom', 'init-failed', /out of memory, raise the memory/],
  ]
  for (const [image, code, text] of failures) {
    test(image, async () => {
      const driver = await driverOn(startsMs)
      const error = await refusal(driver.start(small(`${image}:1`), 'x', noSignal))
      expect(error).toEqual({ code, text: expect.stringMatching(text) })
      expect(await containers()).toEqual([])
      expect(readdirSync(join(dataDir, baseName('me')))).toEqual([])
    })
  }

  test('an image that never becomes ready times out', async () => {
    const driver = await driverOn({ FND_HOT_START_TIMEOUT_MSECS: '500' })
    const error = await refusal(driver.start(small('fn-never:1'), 'x', noSignal))
    expect(error.code).toBe('init-timeout')
    expect(await containers()).toEqual([])
  })

  test('the socket directory does not exist for the daemon', async () => {
    const driver = await driverOn({ FND_IOFS_PATH: dataDir, FND_IOFS_DOCKER_PATH: '/not/there' })
    const error = await refusal(driver.start(small('fn-static:1'), 'x', noSignal))
    expect(error).toEqual({
      code: 'rendezvous-unseen',
      text: expect.stringContaining('FND_IOFS_DOCKER_PATH'),
    })
  })

  test('the daemon sees a different directory at that path', async () => {
    const other = join(dataDir, 'other')
    const mistaken = join(other, baseName('me'), socketDirName('x'))
    mkdirSync(mistaken, { recursive: true })
    chmodSync(mistaken, 0o777)
    const driver = await driverOn({
      // The function must create its socket within this time.
      FND_HOT_START_TIMEOUT_MSECS: '10000',
      FND_IOFS_PATH: join(dataDir, 'own'),
      FND_IOFS_DOCKER_PATH: other,
    })
    const error = await refusal(driver.start(small('fn-static:1'), 'x', noSignal))
    expect(error.code).toBe('rendezvous-unseen')
    expect(readdirSync(mistaken)).toContain('lsnr.sock')
  })

  test('a link occupies the path of the socket directories', async () => {
    const victim = join(dataDir, 'victim')
    mkdirSync(victim)
    writeFileSync(join(victim, 'file'), 'kept')
    symlinkSync(victim, join(dataDir, baseName('me')))
    const driver = await driverOn()
    const error = await refusal(driver.start(small('fn-static:1'), 'x', noSignal))
    expect(error).toEqual({ code: 'init-failed', text: expect.stringContaining('in the way') })
    expect(readFileSync(join(victim, 'file'), 'utf8')).toBe('kept')
  })
})

test('the socket directory may have two paths, and needs no shared mounts', async () => {
  const driver = await driverOn({
    FND_IOFS_PATH: `${dataDir}/./own/`,
    FND_IOFS_DOCKER_PATH: join(dataDir, 'own'),
  })
  const instance = await driver.start(small('fn-static:1'), 'x', noSignal)
  expect(mounts()).toEqual([])
  expect(await (await call(instance)).text()).toBe('hello')
  await instance.stop(0)
})

test('an operator may remove containers, and the image of the network holders', async () => {
  const driver = await driverOn({ FND_NETWORK_POOL_SIZE: '1' })
  const spec = small('fn-static:1')
  await driver.prepare(spec)
  const holders = () => daemon.docker.listContainers({ filters: { name: ['fnd-net-'] } })
  await until(async () => (await holders()).length === 1, 'a pooled network is created')
  for (const { Id } of await holders()) await daemon.docker.getContainer(Id).kill()
  const instance = await driver.start(spec, 'x', noSignal)
  expect(await (await call(instance)).text()).toBe('hello')
  await daemon.docker.getContainer('fnd-x').remove({ force: true })
  expect(await instance.exited).toEqual({ code: null, signal: 'SIGKILL', outOfMemory: false })
  expect(readdirSync(join(dataDir, baseName('me')))).toEqual([])

  await until(async () => (await holders()).length === 1, 'another pooled network is created')
  for (const { Id } of await holders()) await daemon.docker.getContainer(Id).remove({ force: true })
  await daemon.docker.getImage('fnd.io/network-holder:1').remove({ force: true })
  await (await driver.start(spec, 'y', noSignal)).stop(0)
  await until(async () => (await holders()).length === 1, 'the image is recreated')
})

test('a network holder that exits during its start is replaced once', async () => {
  const driver = await driverOn()
  let exitsLeft = 1
  const listenInside = (pid: number) => {
    if (exitsLeft > 0) {
      exitsLeft -= 1
      process.kill(pid, 'SIGKILL')
      while (existsSync(`/proc/${pid}/ns/net`)) Bun.sleepSync(5)
    }
    return listenInNetworkOf(pid, () => new DisposableStack())
  }
  const spec = small('fn-static:1', { listenInside })
  await driver.prepare(spec)
  const instance = await driver.start(spec, 'x', noSignal)
  expect(await (await call(instance)).text()).toBe('hello')
  await instance.stop(0)

  exitsLeft = 3
  await refusal(driver.start(spec, 'y', noSignal))
  expect(exitsLeft).toBe(1)
})

test('legacy formats: a call succeeds even if its pooled network is gone', async () => {
  const driver = await driverOn({ FND_NETWORK_POOL_SIZE: '1' })
  const spec = small('fn-default:1', { format: 'default' })
  await driver.prepare(spec)
  const holders = () => daemon.docker.listContainers({ filters: { name: ['fnd-net-'] } })
  await until(async () => (await holders()).length === 1, 'a pooled network is created')
  for (const { Id } of await holders()) await daemon.docker.getContainer(Id).kill()
  const instance = await driver.start(spec, 'x', noSignal)
  const client = instance.connect(limits)
  const response = await exchanged(client, { body: Buffer.from('hello') })
  expect({ status: response.status, text: response.body.toString() }).toEqual({
    status: 200,
    text: 'hello',
  })
  client.close()
  await instance.stop(0)
})

test('out of memory during a call is reported, even if the instance is stopped', async () => {
  const driver = await driverOn()
  for (const id of ['a', 'b', 'c', 'd']) {
    const instance = await driver.start(small('fn-oom-call:1'), id, noSignal)
    await call(instance).catch(() => undefined)
    await instance.stop(10_000)
    expect(await instance.exited).toMatchObject({ outOfMemory: true })
  }
})

test('a function may close its output', async () => {
  const run = 'exec /bin/env -u HOSTNAME /bin/node /fn/contract-fn.js 1>&- 2>&-'
  const changes = [`ENTRYPOINT ${JSON.stringify(['/bin/sh', '-c', run])}`]
  await makeImage(daemon.docker, { base: 'node', repo: 'fn-silent', tag: '1', changes })
  const driver = await driverOn()
  const spec = specOf('fn-silent:1', { memoryMb: 128 })
  const instance = await driver.start(spec, 'x', noSignal)
  for (let i = 0; i < 3; i++) {
    const response = await call(instance, {}, { body: `${i}` })
    expect(await response.text()).toBe(`${i}`)
    await Bun.sleep(100)
  }
  await instance.stop(0)
})

test('closing leaves nothing, whatever is in progress', async () => {
  const driver = await driverOn({ FND_NETWORK_POOL_SIZE: '2' })
  const spec = small('fn-static:1')
  await driver.prepare(spec)
  await driver.start(spec, 'ready', noSignal)
  expect(mounts().length).toBe(1)
  await until(async () => (await containers()).length >= 3, 'pooled networks are created')
  const starts = ['x', 'y', 'z'].map(id => driver.start(spec, id, noSignal).catch(error => error))
  await until(async () => (await containers()).length >= 4, 'a start is in progress')
  await driver[Symbol.asyncDispose]()
  expect(await containers()).toEqual([])
  await Promise.all(starts)
  expect(await containers()).toEqual([])
  expect(existsSync(join(dataDir, baseName('me')))).toBe(false)
  await expect(driver.start(spec, 'late', noSignal)).rejects.toThrow('shutting down')
})

/** Starts instances `<nodeId>-a` and `-b` in a separate process, and kills that process. */
async function killedOwner(nodeId: string, image: string, env: Record<string, string> = {}) {
  const script = join(import.meta.dir, 'fixtures/owner.ts')
  const command = [process.execPath, script, daemon.host, dataDir, nodeId, image]
  const owner = Bun.spawn(command, { env: { ...process.env, ...env }, stderr: 'inherit' })
  for await (const chunk of owner.stdout) if (String(chunk).length > 0) break
  const kill = async () => {
    owner.kill('SIGKILL')
    await owner.exited
  }
  open.push({ [Symbol.asyncDispose]: kill })
  return { kill }
}

describe('leftovers of a killed fnd', () => {
  test('are removed by the same node at its next start, and nothing else is', async () => {
    const owner = await killedOwner('me', 'fn-static:1')
    const other = await driverOn({}, 'other')
    await other.start(small('fn-static:1'), 'others', noSignal)
    const foreign = { [nodeLabel]: 'me and more', [instanceLabel]: 'x' }
    for (const [name, Labels] of Object.entries({ plain: {}, foreign })) {
      const HostConfig = { NetworkMode: 'none' }
      await daemon.docker.createContainer({ name, Image: 'busybox:1', Labels, HostConfig })
    }
    await until(async () => (await containers()).length >= 6, 'a pooled network is created')
    await owner.kill()
    const before = await containers()
    expect(before).toContain('/fnd-me-a')
    expect(mounts().length).toBe(3)

    const driver = await driverOn()
    await until(async () => (await containers()).length === 3, 'the leftovers are removed')
    expect(await containers()).toEqual(['/fnd-others', '/foreign', '/plain'])
    const instance = await driver.start(small('fn-static:1'), 'me-a', noSignal)
    expect(await (await call(instance)).text()).toBe('hello')
    expect(mounts().length).toBe(2)
    for (const name of ['plain', 'foreign']) await daemon.docker.getContainer(name).remove()
  })

  const iofsEnv: Record<string, () => Record<string, string>> = {
    'in a file system of its own': () => ({}),
    'in a directory of the host': () => ({
      FND_IOFS_PATH: dataDir,
      FND_IOFS_DOCKER_PATH: dataDir,
    }),
  }
  for (const [where, env] of Object.entries(iofsEnv)) {
    test(`links of a hostile function ${where} are not followed`, async () => {
      const victim = join(dataDir, 'victim')
      mkdirSync(join(victim, 'dir'), { recursive: true })
      writeFileSync(join(victim, 'file'), 'kept', { mode: 0o640 })
      writeFileSync(join(victim, 'dir/file'), 'kept', { mode: 0o640 })
      chmodSync(victim, 0o711)
      const owner = await killedOwner('me', 'fn-contract:1', env())
      const driver = await driverOn(env(), 'other')
      const spec = specOf('fn-contract:1', { memoryMb: 128 })
      const instance = await driver.start(spec, 'others', noSignal)
      for (const name of ['me-a', 'others']) await swapForLinks(`fnd-${name}`, victim)

      // fnd uses the socket that it checked, whatever its path points to now.
      expect(await (await call(instance, {}, { body: 'mine' })).text()).toBe('mine')
      await instance.stop(0)
      await owner.kill()
      const next = await driverOn(env())
      await (await next.start(small('fn-static:1'), 'later', noSignal)).stop(0)

      expect(readdirSync(victim).sort()).toEqual(['dir', 'file'])
      expect(readFileSync(join(victim, 'file'), 'utf8')).toBe('kept')
      expect(readFileSync(join(victim, 'dir/file'), 'utf8')).toBe('kept')
      const modeOf = (name: string) => statSync(join(victim, name)).mode & 0o777
      expect(['.', 'file', 'dir/file'].map(modeOf)).toEqual([0o711, 0o640, 0o640])
      const parentOf = (nodeId: string) => env().FND_IOFS_PATH ?? dataDirOf(nodeId)
      const left = () =>
        ['me', 'other'].flatMap(nodeId => readdirSync(join(parentOf(nodeId), baseName(nodeId))))
      await until(async () => left().length === 0, 'all directories are removed')
    })
  }
})

/** Fills the socket directory with links that point outside it, as a function could. */
async function swapForLinks(container: string, victim: string): Promise<void> {
  const script = `
    cd /tmp/iofs && rm -rf * .fnd && mkdir -p deep/deeper &&
    ln -s ${victim} lsnr.sock && ln -s ${victim}/file .fnd && ln -s ${victim}/dir dir &&
    ln -s ${victim} deep/deeper/up && ln -s / root && ln -s .. dots &&
    touch deep/locked && chmod 000 deep/locked deep/deeper && echo done`
  expect((await daemon.shell(container, script)).trim()).toBe('done')
}
