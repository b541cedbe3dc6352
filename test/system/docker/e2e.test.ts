/**
 * Image functions on the compiled binary and a real daemon: deployed as by Fn's CLI, called and
 * stopped.
 */

import { afterEach, describe, expect, test } from 'bun:test'
import { readdirSync, readFileSync } from 'node:fs'
import { instanceLabel } from '../../../src/exec/docker/container/container-spec.ts'
import { cli } from '../../cluster-e2e/local-cluster.ts'
import { binary, type Deployed, Fnd, rssBytes } from '../../e2e/fnd.ts'
import { StreamReceiver } from '../../logs/syslog/receiver.ts'
import { randomFrom } from '../../random.ts'
import { seed } from '../../seed.ts'
import { until } from '../../until.ts'
import { makeImage, makeImages } from './images.ts'
import { sharedDaemon } from './shared.ts'

const open: Fnd[] = []
const mib = 2 ** 20
/** What Fn's CLI sends for unknown timestamps. */
const zeroTime = '0001-01-01T00:00:00.000Z'

/** Responds with what the gateway sent it, using the gateway's headers. */
const gatewayFn = `
const fdk = require('/fn/node_modules/@fnproject/fdk')
fdk.handle((input, ctx) => {
  if (input && input.fail) throw new Error('asked to fail')
  const gateway = ctx.httpGateway
  gateway.statusCode = 418
  gateway.setResponseHeader('X-Mine', 'yes')
  console.error('called ' + ctx.callID)
  const { method, requestURL } = gateway
  return { method, requestURL, asked: gateway.getHeader('X-Asked'), input, set: ctx.config.SET }
})`

const daemon = await sharedDaemon(async docker => {
  await makeImages(docker, ['fn-static', 'fn-contract'])
  const changes = [`ENTRYPOINT ${JSON.stringify(['/bin/node', '-e', gatewayFn])}`]
  await makeImage(docker, { base: 'node', repo: 'fn-gateway', tag: '1', changes })
})
afterEach(async () => {
  for (const fnd of open.splice(0)) {
    // Containers keep the directory busy until they are removed.
    if (fnd.process.exitCode === null && fnd.process.signalCode === null) await fnd.stop()
    await fnd[Symbol.asyncDispose]()
  }
})

async function startFnd(env: Record<string, string> = {}): Promise<Fnd> {
  const fnd = new Fnd({ DOCKER_HOST: daemon.host, FND_SPARE_WORKERS: '0', ...env })
  open.push(fnd)
  await fnd.start()
  return fnd
}

async function containers(): Promise<string[]> {
  const all = await daemon.docker.listContainers({ all: true })
  return all.map(({ Names, State }) => `${Names} ${State}`)
}

async function expectNothingLeft(fnd: Fnd): Promise<void> {
  expect(await containers()).toEqual([])
  expect(readdirSync(fnd.dataDir).filter(name => name.startsWith('iofs-'))).toEqual([])
  expect(readFileSync('/proc/self/mountinfo', 'utf8')).not.toContain(fnd.dataDir)
}

function post(url: string, body = '', headers: Record<string, string> = {}): Promise<Response> {
  return fetch(url, { method: 'POST', body, headers })
}

test('root without CAP_SYS_ADMIN runs an FDK image, without a limit on its socket', async () => {
  const fnd = new Fnd({ DOCKER_HOST: daemon.host, FND_SPARE_WORKERS: '0' })
  open.push(fnd)
  await fnd.start('setpriv', ['--bounding-set', '-sys_admin', binary])
  const deployed = await cli(fnd, 'deploy', '--image', 'fn-gateway:1', '--name', 'pay')
  expect(deployed.code, deployed.stderr).toBe(0)
  expect((await post(`${fnd.url}/t/default/pay`)).status).toBe(418)
  expect((await cli(fnd, 'doctor')).stdout).toContain('the directory for its socket has no limit')
})

test("an FDK image can be deployed and called as Fn's tools do it", async () => {
  await using receiver = await StreamReceiver.listen({ port: 0 })
  const fnd = await startFnd()
  const syslog_url = `tcp://127.0.0.1:${receiver.port}`
  const app = await fnd.api('POST', '/v2/apps', { name: 'shop', syslog_url })
  const fn = await fnd.api('POST', '/v2/fns', {
    app_id: app.id,
    name: 'pay',
    image: 'fn-gateway:1',
    memory: 128,
    timeout: 30,
    idle_timeout: 30,
    config: { SET: 'here' },
    created_at: zeroTime,
    updated_at: zeroTime,
  })
  const trigger = { app_id: app.id, fn_id: fn.id, name: 'pay', type: 'http', source: '/pay' }
  await fnd.api('POST', '/v2/triggers', { ...trigger, created_at: zeroTime, updated_at: zeroTime })
  expect(await fnd.api('GET', `/v2/fns?app_id=${app.id}&name=pay`)).toMatchObject({
    items: [{ id: fn.id, image: 'fn-gateway:1', memory: 128 }],
  })

  const url = `${fnd.url}/t/shop/pay?q=1`
  const response = await post(url, '{"name":"Jo"}', {
    'content-type': 'application/json',
    'x-asked': 'for',
  })
  expect(response.status).toBe(418)
  expect(response.headers.get('x-mine')).toBe('yes')
  expect(response.headers.get('content-type')).toContain('application/json')
  const reported = (await response.json()) as { requestURL: string }
  expect(reported).toMatchObject({
    method: 'POST',
    asked: 'for',
    input: { name: 'Jo' },
    set: 'here',
  })
  expect(reported.requestURL).toContain('/t/shop/pay?q=1')

  // Output comes through the daemon, and a line that arrives late counts for the next call.
  const logged = (id: string | null) =>
    until(() => receiver.messages.find(text => text.endsWith(`called ${id}`)), 'the line arrives')
  await logged(response.headers.get('fn-call-id'))
  const invoked = await post(`${fnd.url}/invoke/${fn.id}`, '{}')
  expect(invoked.status).toBe(200)
  expect(invoked.headers.get('fn-http-status')).toBe('418')
  expect(invoked.headers.get('fn-fdk-version')).toStartWith('fdk-node/')
  const callId = invoked.headers.get('fn-call-id') ?? ''
  const message = await logged(callId)
  const failed = await post(`${fnd.url}/invoke/${fn.id}`, '{"fail":true}')
  expect(failed.status).toBe(502)
  expect(await failed.json()).toMatchObject({ message: 'function failed' })
  const last = await post(url, '{}')
  expect(last.status).toBe(418)
  await logged(last.headers.get('fn-call-id'))
  // The instance survived the failed call.
  expect((await fnd.describe(fn.id)).instances.length).toBe(1)

  const ofOne = (await cli(fnd, 'logs', callId)).stdout
  expect(ofOne.match(/called \w+/g)).toEqual([`called ${callId}`])
  expect((await cli(fnd, 'logs', 'shop/pay')).stdout.match(/called /g)?.length).toBe(3)
  expect(message).toMatch(/^<11>1 \S+Z \S+ pay /)
  expect(message).toContain(`app_id="${app.id}" fn_id="${fn.id}" app="shop" fn="pay"`)
  expect(receiver.parseErrors).toEqual([])

  const doctor = await cli(fnd, 'doctor')
  expect(doctor.stdout).toMatch(/ok\s+docker: reachable at unix:/)
  expect(doctor.stdout).toMatch(/ok\s+container: a test container has run/)
  expect(doctor.stdout).toMatch(/containers: memory/)
  await fnd.api('DELETE', `/v2/fns/${fn.id}`)
  await until(
    async () => (await containers()).every(name => name.startsWith('/fnd-net-')),
    'the instance of the deleted function is removed',
    30_000,
  )
  expect(await fnd.stop()).toBe(0)
  await expectNothingLeft(fnd)
})

test('doctor reports a missing daemon, and so does /readyz once it is needed', async () => {
  const fnd = await startFnd({ DOCKER_HOST: 'unix:///nowhere/docker.sock' })
  await until(
    async () => (await fetch(`${fnd.url}/readyz`)).status === 503,
    'the node is not ready',
  )
  expect(await (await fetch(`${fnd.url}/readyz`)).text()).toContain('Docker')
  const doctor = await cli(fnd, 'doctor')
  expect(doctor.code).not.toBe(0)
  expect(doctor.stdout).toMatch(/FAIL\s+docker: unix:\/\/\/nowhere\/docker\.sock/)
  const fn = await fnd.create('static', 'fn-static:1')
  const refused = await post(fn.invokeUrl)
  expect([refused.status, refused.headers.get('retry-after')]).toEqual([503, '5'])
})

describe('shutdown', () => {
  test('after kill -9 during container starts, the next start cleans up', async () => {
    const fnd = await startFnd()
    const warm = await fnd.create('warm', 'fn-static:1')
    expect((await post(warm.url)).status).toBe(200)
    const others = await Promise.all(['a', 'b', 'c'].map(name => fnd.create(name, 'fn-static:1')))
    // Polling could miss the short time between the creation of a container and its start.
    const creations = await daemon.docker.getEvents({
      since: Date.now() / 1000,
      filters: { type: ['container'], event: ['create'], label: ['fnd.io/fn-id'] },
    })
    for (const { url } of others) void post(url).catch(() => undefined)
    for await (const _first of creations) break
    await fnd.stop('SIGKILL')
    expect((await containers()).length).toBeGreaterThan(0)
    await fnd.start()
    await until(
      async () => (await containers()).every(name => name.startsWith('/fnd-net-')),
      'the leftovers are removed',
      30_000,
    )
    expect((await post(`${fnd.url}/t/e2e/warm`)).status).toBe(200)
    expect(await fnd.stop()).toBe(0)
    await expectNothingLeft(fnd)
  })

  test('SIGTERM during container starts leaves nothing', async () => {
    const fnd = await startFnd({ FND_DRAIN_TIMEOUT: '1ms' })
    const names = ['a', 'b', 'c', 'd']
    await fnd.appId('e2e')
    const fns = await Promise.all(names.map(name => fnd.create(name, 'fn-static:1')))
    const calls = fns.map(({ url }) =>
      post(url).then(
        ({ status }) => status,
        () => 0,
      ),
    )
    await until(async () => (await containers()).length > 0, 'a container exists', 30_000)
    expect(await fnd.stop()).toBe(0)
    for (const status of await Promise.all(calls)) expect([0, 200, 503]).toContain(status)
    await expectNothingLeft(fnd)
  })
})

/** Asserts that a call gets either its function's response or a retryable error. */
async function callChecked({ url }: Deployed, body: string): Promise<'answered' | 'busy'> {
  const response = await post(url, body)
  const text = await response.text()
  if (response.status === 503 && response.headers.has('retry-after')) return 'busy'
  expect({ status: response.status, text }).toEqual({ status: 200, text: body })
  return 'answered'
}

test('many functions in little memory all respond, and nothing leaks', async () => {
  const random = randomFrom(seed)
  const atOnce = 4
  const calls = 16
  const instancesMax = 8
  const fnd = await startFnd({
    FND_MAX_TOTAL_MEMORY_BYTES: String(instancesMax * 32 * mib),
    FND_NETWORK_POOL_SIZE: '2',
  })
  const settings = [{}, { network: 'none' }]
  const fns: Deployed[] = []
  for (let i = 0; i < 80; i++) {
    const about = { memory: 32, settings: settings[i % 2] ?? {} }
    fns.push(await fnd.create(`fn-${i}`, 'fn-static:1', about))
  }
  const tally = { answered: 0, busy: 0 }
  let most = 0
  const round = async () => {
    let left = calls
    const caller = async () => {
      while (left > 0) {
        left -= 1
        const fn = fns[Math.floor(random() * fns.length)]
        if (fn !== undefined) tally[await callChecked(fn, `call ${left}`)] += 1
        most = Math.max(most, (await fnd.api('GET', '/fnd/v1/status')).instances)
      }
    }
    await Promise.all(Array.from({ length: atOnce }, caller))
  }
  await round()
  const before = rssBytes(fnd.pid)
  await round()
  expect(tally.answered + tally.busy).toBe(calls * 2)
  expect(most).toBeGreaterThan(instancesMax / 2)
  expect(most).toBeLessThanOrEqual(instancesMax)
  expect(tally.answered).toBeGreaterThan(calls)
  expect(rssBytes(fnd.pid) - before).toBeLessThan(32 * mib)
  expect(await fnd.stop()).toBe(0)
  await expectNothingLeft(fnd)
}, 240_000)

test('repeated redeploys under load fail no call', async () => {
  const fnd = await startFnd()
  const fn = await fnd.create('often', 'fn-contract:1', { memory: 128, config: { VERSION: '0' } })
  const state = { isOver: false, calls: 0 }
  const caller = async (name: string) => {
    while (!state.isOver) {
      const body = `${name} ${state.calls}`
      if ((await callChecked(fn, body)) === 'answered') state.calls += 1
      await Bun.sleep(5)
    }
  }
  const callers = ['one', 'two', 'three'].map(caller)
  for (let version = 1; version <= 2; version++) {
    const enough = state.calls + 20
    await fnd.api('PUT', `/v2/fns/${fn.id}`, { config: { VERSION: String(version) } })
    await until(() => state.calls >= enough, 'calls complete', 60_000)
  }
  state.isOver = true
  await Promise.all(callers)
  const env = await post(fn.invokeUrl, '', { 'x-do': 'env' })
  expect(await env.json()).toMatchObject({ VERSION: '2' })
  await until(
    async () => {
      const { instances } = await fnd.describe(fn.id)
      const names = (await containers()).filter(name => !name.startsWith('/fnd-net-'))
      return names.length === instances.length
    },
    'only instances of the newest version are left',
    30_000,
  )
  expect(await fnd.stop()).toBe(0)
  await expectNothingLeft(fnd)
}, 240_000)

test('a container keeps its files in a volume, and is paused for a snapshot', async () => {
  const code = `const fs = require('fs')
    require('/fn/node_modules/@fnproject/fdk').handle(() => {
      fs.appendFileSync('/data/count', 'x')
      return fs.statSync('/data/count').size
    })`
  const changes = [
    `ENTRYPOINT ${JSON.stringify(['/bin/node', '-e', code])}`,
    'VOLUME /data',
    'USER 4321',
  ]
  await makeImage(daemon.docker, { base: 'node', repo: 'fn-volume', tag: '1', changes })
  const fnd = await startFnd()
  const { invokeUrl } = await fnd.create('count', 'fn-volume:1', { settings: { volumes: '/data' } })
  const call = async () => (await post(invokeUrl)).text()
  expect(await call()).toBe('1')
  const { number } = await fnd.api('POST', '/fnd/v1/volumes/e2e/count/snapshots')
  expect(await call()).toBe('2')
  await fnd.api('POST', '/fnd/v1/volumes/e2e/count/restore', { snapshot: number })
  expect(await call()).toBe('2')

  // A container that fnd has lost track of must not write during a snapshot.
  const running = await daemon.docker.listContainers()
  const own = running.find(({ Mounts }) => Mounts.some(one => one.Destination === '/data'))
  const source = own?.Mounts.find(one => one.Destination === '/data')?.Source
  const stray = await daemon.docker.createContainer({
    Image: 'fn-volume:1',
    Entrypoint: ['/bin/node', '-e', 'setInterval(() => {}, 1000)'],
    Labels: { ...own?.Labels, [instanceLabel]: 'stray' },
    HostConfig: { Binds: [`${source}:/data`], NetworkMode: 'none' },
  })
  await stray.start()
  await fnd.api('POST', '/fnd/v1/volumes/e2e/count/snapshots')
  const ids = (await daemon.docker.listContainers()).map(({ Id }) => Id)
  expect(ids).not.toContain(stray.id)
  expect(ids).toContain(own?.Id ?? '')

  const unconfined = await startFnd({ FND_DISABLE_UNPRIVILEGED_CONTAINERS: 'true' })
  await Bun.write(`${unconfined.dir}/count`, 'xxxx')
  for (const name of ['empty', 'used']) {
    const { invokeUrl } = await unconfined.create(name, 'fn-volume:1', {
      settings: { volumes: '/data' },
    })
    await unconfined.api('POST', `/fnd/v1/volumes/e2e/${name}/snapshots`)
    if (name === 'used') await post(invokeUrl)
    await cli(unconfined, 'volumes', 'cp', `${unconfined.dir}/count`, `e2e/${name}:/data`)
    expect(await (await post(invokeUrl)).text(), name).toBe('5')
  }
})

test('a new volume takes over what a container has written', async () => {
  const code = `const fs = require('fs')
    require('/fn/node_modules/@fnproject/fdk').handle(() =>
      process.env.DIRS.split(',').map(dir => {
        fs.mkdirSync(dir, { recursive: true })
        fs.appendFileSync(dir + '/count', 'x')
        return fs.statSync(dir + '/count').size
      }))`
  const changes = [`ENTRYPOINT ${JSON.stringify(['/bin/node', '-e', code])}`, 'WORKDIR /fn']
  const writable = {
    FND_DISABLE_UNPRIVILEGED_CONTAINERS: 'true',
    FND_DISABLE_READONLY_ROOTFS: 'true',
  }
  const cases = [
    { repo: 'fn-confined', env: {}, dirs: ['/tmp/data'] },
    { repo: 'fn-writable', env: writable, dirs: ['data', '/srv/data'] },
  ]
  for (const { repo, env, dirs } of cases) {
    const recipe = [...changes, `ENV DIRS=${dirs.join()}`]
    await makeImage(daemon.docker, { base: 'node', repo, tag: '1', changes: recipe })
    const fnd = await startFnd(env)
    const { invokeUrl } = await fnd.create('count', `${repo}:1`)
    const call = async () => (await post(invokeUrl)).json()
    expect(await call()).toEqual(dirs.map(() => 1))
    await cli(fnd, 'fns', 'update', 'e2e/count', ...dirs.flatMap(dir => ['--volume', dir]))
    expect(await call()).toEqual(dirs.map(() => 2))
    await cli(fnd, 'restart', 'e2e/count')
    expect(await call()).toEqual(dirs.map(() => 3))
    expect(await fnd.stop()).toBe(0)
    await expectNothingLeft(fnd)
  }
}, 240_000)
