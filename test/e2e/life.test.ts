/** Graceful shutdown and kill -9, and the state that the next start finds. */

import { describe, expect, test } from 'bun:test'
import { Workspace } from '../deploy/workspace.ts'
import { isAlive } from '../processes.ts'
import { randomFrom } from '../random.ts'
import { seed } from '../seed.ts'
import { temporaryDir } from '../store/sample.ts'
import { until } from '../until.ts'
import { binary, descendants, type Fnd, RawConnection } from './fnd.ts'
import { holdCalls } from './held-calls.ts'
import { expectNothingLeft, sleeper, sleepFor, startFnd } from './life-setup.ts'

describe('SIGTERM', () => {
  test('is handled as soon as fnd has logged its URL', async () => {
    using dir = temporaryDir()
    await using server = Bun.spawn([binary, '--data', dir.path, '--listen', '127.0.0.1:0'], {
      env: { DOCKER_HOST: 'unix:///absent/docker.sock' },
      stderr: 'pipe',
    })
    let isSent = false
    for await (const chunk of server.stderr) {
      if (isSent || !Buffer.from(chunk).includes('http://127.0.0.1:')) continue
      server.kill('SIGTERM')
      isSent = true
    }
    expect(await server.exited).toBe(0)
  })

  test('lets running calls finish, serves visitors meanwhile, and exits with 0', async () => {
    const fnd = await startFnd()
    const fn = await fnd.deploy('sleeper', sleeper)
    await (await fetch(fn.url)).text()
    const children = descendants(fnd.pid)
    using held = holdCalls()
    const running = fetch(fn.url, held.init)
    await until(async () => (await fnd.describe(fn.id)).busy === 1, 'the call runs')
    fnd.process.kill('SIGTERM')
    await until(async () => (await fetch(`${fnd.url}/readyz`)).status === 503, 'it is not ready')
    expect(await (await fetch(fn.url, { keepalive: false })).text()).toBe('slept')
    expect(isAlive(fnd.pid)).toBe(true)
    held.release()
    const result = await running
    expect({ status: result.status, body: await result.text() }).toEqual({
      status: 200,
      body: 'slept',
    })
    await fnd.process.exited
    expect(fnd.process.exitCode).toBe(0)
    expect(children.filter(isAlive)).toEqual([])
    expectNothingLeft(fnd)
  })

  test('serves calls that wait for their first instance', async () => {
    using held = holdCalls()
    const fnd = await startFnd({ FND_SPARE_WORKERS: '0', FND_HOT_START_TIMEOUT_MSECS: '60000' })
    const fn = await fnd.deploy('slow-start', {
      source: `await fetch('${held.url}')
        export default () => 'started'`,
    })
    const waiting = fetch(fn.url)
    await until(async () => (await fnd.describe(fn.id)).waiting === 1, 'the call waits')
    fnd.process.kill('SIGTERM')
    await until(() => fnd.logText().includes('a second signal'), 'fnd has the signal')
    held.release()
    const result = await waiting
    expect({ status: result.status, body: await result.text() }).toEqual({
      status: 200,
      body: 'started',
    })
    await fnd.process.exited
    expect(fnd.process.exitCode).toBe(0)
  })

  test('lets the trial start of a deploy finish', async () => {
    const fnd = await startFnd()
    const requests: string[] = []
    using witness = Bun.serve({
      hostname: '127.0.0.1',
      port: 0,
      fetch: ({ url }) => Response.json(requests.push(new URL(url).pathname)),
    })
    using work = new Workspace(fnd, {
      'slow.js': `await fetch('${witness.url}began')
        await Bun.sleep(2000)
        await fetch('${witness.url}finished')
        export default () => ''`,
    })
    const deploy = work.run('deploy slow.js')
    await until(() => requests.includes('/began'), 'the trial starts')
    await Promise.all([fnd.stop(), deploy])
    expect(requests).toContain('/finished')
  })

  test('serves a request that has not reached an instance yet', async () => {
    const fnd = await startFnd()
    await fnd.deploy('sleeper', sleeper)
    using connection = new RawConnection(fnd.port)
    const headers = 'host: f\r\ncontent-length: 1\r\nexpect: 100-continue'
    await connection.send(`POST /t/e2e/sleeper HTTP/1.1\r\n${headers}\r\n\r\n`).read(/Continue/)
    const stopped = fnd.stop()
    await until(async () => (await fetch(`${fnd.url}/readyz`)).status === 503, 'it is not ready')
    expect(await connection.send('x').read(undefined)).toContain('slept')
    expect(await stopped).toBe(0)
  })

  test('aborts calls that outlast FND_DRAIN_TIMEOUT', async () => {
    const fnd = await startFnd({ FND_DRAIN_TIMEOUT: '300ms' })
    const fn = await fnd.deploy('sleeper', sleeper)
    const running = fetch(fn.url, sleepFor(20_000)).then(
      response => response.status,
      () => 'cut',
    )
    await until(async () => (await fnd.describe(fn.id)).busy === 1, 'the call runs')
    expect(await fnd.stop()).toBe(0)
    const end = await running
    expect(end === 'cut' || end === 502 || end === 503).toBe(true)
    expectNothingLeft(fnd)
  })

  test('stops functions that ignore it, even with an endless response', async () => {
    const fnd = await startFnd({ FND_DRAIN_TIMEOUT: '300ms' })
    const fn = await fnd.deploy('stubborn', {
      source: `process.on('SIGTERM', () => {})
        export default { fetch: () => new Response(new ReadableStream({
          async pull(controller) {
            controller.enqueue(new TextEncoder().encode('x'))
            await Bun.sleep(50)
          },
        })) }`,
    })
    using connection = new RawConnection(fnd.port)
    connection.send('GET /t/e2e/stubborn HTTP/1.1\r\nhost: f\r\n\r\n')
    await connection.read(/x\r\n/)
    const [instance] = (await fnd.describe(fn.id)).instances
    expect(await fnd.stop()).toBe(0)
    expect(isAlive(instance?.pid ?? 0)).toBe(false)
    const text = await connection.read(undefined)
    expect(text).not.toEndWith('0\r\n\r\n')
  })

  test('stops fnd immediately when sent twice', async () => {
    const fnd = await startFnd()
    const fn = await fnd.deploy('sleeper', sleeper)
    const running = fetch(fn.url, sleepFor(20_000)).catch(() => undefined)
    await until(async () => (await fnd.describe(fn.id)).busy === 1, 'the call runs')
    fnd.process.kill('SIGTERM')
    await until(() => fnd.logText().includes('a second signal'), 'fnd has the signal')
    fnd.process.kill('SIGTERM')
    await fnd.process.exited
    expect(fnd.process.exitCode).toBe(143)
    await running
  })
})

describe('kill -9', () => {
  test('at any moment during deploys loses nothing acknowledged', async () => {
    const random = randomFrom(seed)
    const fnd = await startFnd()
    const { token } = fnd
    const acknowledged: { id: string; name: string; image: string }[] = []
    for (let round = 0; round < 12; round++) {
      const end = new AbortController()
      const writing = deployUntil(end.signal, fnd, round, acknowledged)
      // On a busy machine the kill could come before the first deploy in every round.
      await until(() => acknowledged.length > round + 1, 'deploys are acknowledged')
      await Bun.sleep(20 + random() * 150)
      end.abort()
      fnd.process.kill('SIGKILL')
      await fnd.process.exited
      await writing
      await fnd.start()
      expect(fnd.token).toBe(token)
      for (const { id, name, image } of acknowledged) {
        expect(await fnd.api('GET', `/v2/fns/${id}`)).toMatchObject({ name, image })
      }
    }
    console.log(`12 rounds, ${acknowledged.length} functions acknowledged`)
    expect(acknowledged.length).toBeGreaterThan(12)
    const last = acknowledged.at(-1)
    const result = await fetch(`${fnd.url}/invoke/${last?.id}`, { method: 'POST' })
    expect({ status: result.status, body: await result.text() }).toEqual({
      status: 200,
      body: last?.name ?? '',
    })
    expect(await fnd.stop()).toBe(0)
    expectNothingLeft(fnd)
  })
})

async function deployUntil(
  end: AbortSignal,
  fnd: Fnd,
  round: number,
  acknowledged: { id: string; name: string; image: string }[],
): Promise<void> {
  for (let i = 0; ; i++) {
    const name = `fn-${round}-${i}`
    try {
      // The kill breaks the request in flight. No earlier request may fail.
      const image = await fnd.upload({ source: `export default () => '${name}'` })
      const { id } = await fnd.create(name, image)
      acknowledged.push({ id, name, image })
    } catch (cause) {
      if (end.aborted) return
      throw cause
    }
  }
}

test('a second fnd on the same data directory refuses to start and says why', async () => {
  const fnd = await startFnd()
  const { code, stderr: text } = await fnd.runBeside([binary])
  expect(code).toBe(1)
  expect(text).not.toContain('    at ')
  expect(text).toContain(fnd.dataDir)
  expect(text).toContain(String(fnd.pid))
  expect((await fetch(`${fnd.url}/healthz`)).status).toBe(200)
})
