/** Tests that fnd survives a daemon that is invalid, disconnects or hangs. */

import { afterEach, beforeEach, expect, test } from 'bun:test'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, type Server, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { assert, FndError } from '../../../../src/base/errors.ts'
import { readConfig } from '../../../../src/config/config.ts'
import { createOptions } from '../../../../src/exec/docker/container/container-spec.ts'
import { DockerError, Engine, type EngineState } from '../../../../src/exec/docker/daemon/engine.ts'
import { specOf } from '../../../contract/driver.ts'
import { until } from '../../../until.ts'

const open: { engine?: Engine; server?: Server } = {}
let dir = ''
const connections = new Set<Socket>()

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'fnd-engine-'))
})
afterEach(() => {
  open.engine?.close()
  open.server?.close()
  for (const socket of connections) socket.destroy()
  rmSync(dir, { recursive: true })
})

/** Starts a fake daemon that handles each request with `respond`. */
async function startFakeDaemon(
  respond: (socket: Socket, request: string) => void,
): Promise<string> {
  const path = join(dir, 'docker.sock')
  const server = createServer(socket => {
    connections.add(socket)
    socket.on('close', () => connections.delete(socket))
    socket.on('error', () => undefined)
    socket.on('data', bytes => respond(socket, String(bytes)))
  })
  open.server = server
  await new Promise<void>(resolve => server.listen(path, resolve))
  return path
}

function engineOn(env: Record<string, string>) {
  const read = readConfig({}, env)
  assert(read.ok, 'the configuration of a test is valid')
  const states: EngineState[] = []
  const engine = new Engine({ config: read.config.docker, onState: state => states.push(state) })
  open.engine = engine
  return { engine, states, config: read.config }
}

const head = 'HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n'
const ok = (body: string) => `${head}Content-Length: ${body.length}\r\n\r\n${body}`
const half = `${head}Content-Length: 99\r\n\r\n{"a":`

const refusers: Record<string, (socket: Socket) => void> = {
  'closes at once': socket => void socket.destroy(),
  'closes its side': socket => void socket.end(),
  'speaks another protocol': socket => void socket.end('SSH-2.0-OpenSSH\r\n'),
  redirects: socket =>
    void socket.end('HTTP/1.1 301 Moved\r\nLocation: https://x/\r\nContent-Length: 0\r\n\r\n'),
  'breaks off in the head': socket => {
    socket.write('HTTP/1.1 200 O')
    setTimeout(() => socket.destroy(), 10)
  },
}
for (const [what, respond] of Object.entries(refusers)) {
  test(`a listener that ${what} counts as unavailable`, async () => {
    const { engine, states } = engineOn({ DOCKER_HOST: `unix://${await startFakeDaemon(respond)}` })
    const cause = await engine.request(docker => docker.info()).catch(cause => cause)
    expect(cause).toBeInstanceOf(FndError)
    expect(cause.code).toBe('docker-unavailable')
    expect(cause.message).toContain(join(dir, 'docker.sock'))
    await until(() => states.at(-1)?.kind === 'down', 'the daemon is marked down')
  })
}

test('a truncated or invalid response fails in time', async () => {
  let response = half
  let breaksOff = true
  const path = await startFakeDaemon((socket, request) => {
    if (request.includes('/_ping')) return void socket.write(ok('OK'))
    socket.write(response)
    // After a complete response the client may reuse the connection, and would race its close.
    if (breaksOff) setTimeout(() => socket.destroy(), 10)
  })
  const { engine } = engineOn({ DOCKER_HOST: `unix://${path}` })
  const info = (timeoutMs?: number) => engine.request(docker => docker.info(), timeoutMs)
  // The first request also negotiates the version, which must not time out.
  await engine.request(async () => undefined)
  await expect(info(300)).rejects.toThrow('no response in 0.3 s')
  expect(engine.state.kind).toBe('up')
  response = 'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\n{"a":\r\n'
  await expect(info(300)).rejects.toThrow('no response in 0.3 s')
  breaksOff = false
  response = 'HTTP/1.1 500 Bad\r\nContent-Length: 0\r\n\r\n'
  await expect(info()).rejects.toBeInstanceOf(DockerError)
  response = ok('<html>')
  await info()
  expect((await engine.facts().catch(cause => cause)).version).toBeUndefined()
})

test('a hanging daemon is marked down, keeps no connection, and can recover', async () => {
  let isHanging = true
  const path = await startFakeDaemon(socket => {
    if (!isHanging) socket.write(ok('{}'))
  })
  const { engine, states } = engineOn({ DOCKER_HOST: `unix://${path}` })
  const requests = Array.from({ length: 20 }, () =>
    engine.request(docker => docker.getContainer('x').inspect()).catch(cause => cause.code),
  )
  expect(new Set(await Promise.all(requests))).toEqual(new Set(['docker-unavailable']))
  expect(engine.state.kind).toBe('down')
  await until(() => connections.size <= 1, 'only a probe is connected')
  const atOnce = engine.request(docker => docker.info())
  await expect(atOnce).rejects.toThrow(path)
  isHanging = false
  await until(() => states.at(-1)?.kind === 'up', 'the daemon is back')
  await engine.request(docker => docker.getContainer('x').inspect())
})

test('FND_DOCKER_TIMEOUT stretches the deadlines, and a timeout names it', async () => {
  const path = await startFakeDaemon((socket, request) => {
    if (request.includes('/_ping')) socket.write(ok('OK'))
  })
  const { engine } = engineOn({ DOCKER_HOST: `unix://${path}`, FND_DOCKER_TIMEOUT: '2m' })
  await expect(engine.request(docker => docker.info(), 25)).rejects.toThrow(
    'no response in 0.1 s (on a slow server, raise FND_DOCKER_TIMEOUT)',
  )
  const deadlines = [3000, 30_000, 60_000, 600_000].map(ms => engine.deadlineMsOf(ms))
  expect(deadlines).toEqual([12_000, 120_000, 120_000, 600_000])
})

test.each(['29s', '11m', 'soon'])('FND_DOCKER_TIMEOUT=%s is refused', FND_DOCKER_TIMEOUT => {
  expect(readConfig({}, { FND_DOCKER_TIMEOUT })).toMatchObject({
    errors: [expect.stringContaining('FND_DOCKER_TIMEOUT')],
  })
})

test('a bug in a request does not mark the daemon down', async () => {
  const path = await startFakeDaemon(socket => void socket.write(ok('{}')))
  const { engine } = engineOn({ DOCKER_HOST: `unix://${path}` })
  const bug = engine.request(async () => {
    const nothing = undefined as unknown as { name: string }
    return nothing.name
  })
  await expect(bug).rejects.toBeInstanceOf(TypeError)
})

test('unreadable or invalid certificates give unavailable, and are read again', async () => {
  const certs = join(dir, 'certs')
  const env = { DOCKER_HOST: 'tcp://127.0.0.1:1', DOCKER_TLS_VERIFY: '1', DOCKER_CERT_PATH: certs }
  const { engine } = engineOn(env)
  const info = () => engine.request(docker => docker.info())
  await expect(info()).rejects.toThrow('ca.pem')
  mkdirSync(certs)
  for (const name of ['ca', 'cert', 'key']) writeFileSync(join(certs, `${name}.pem`), 'none')
  let text = ''
  await until(() => {
    void info().catch(cause => {
      assert(cause instanceof FndError, 'it is the fault of the world')
      text = cause.message
    })
    return /PEM/i.test(text)
  }, 'the new files were read')
})

test('a daemon that starts later at the default address is found', async () => {
  const read = readConfig({}, { DOCKER_HOST: `unix://${join(dir, 'docker.sock')}` })
  assert(read.ok, 'the configuration of a test is valid')
  const states: EngineState[] = []
  const config = { ...read.config.docker, isHostGiven: false }
  const engine = new Engine({ config, onState: state => states.push(state) })
  open.engine = engine
  expect(engine.state.kind).toBe('absent')
  await expect(engine.request(docker => docker.ping())).rejects.toThrow('no daemon at')
  await startFakeDaemon(socket => void socket.write(ok('{}')))
  await engine.request(docker => docker.ping())
  expect(states).toEqual([{ kind: 'up' }])
})

test.each([
  ['1.41', '1.12', 'v1.41'],
  ['1.52', '1.44', 'v1.51'],
  ['1.100', '1.60', 'v1.60'],
])('a daemon with API %s and minimum %s gets requests in %s', async (newest, oldest, version) => {
  const path = await startFakeDaemon((socket, request) => {
    const body = JSON.stringify({ MinAPIVersion: oldest, path: request.split(' ')[1] })
    socket.write(ok(body).replace('\r\n', `\r\nApi-Version: ${newest}\r\n`))
  })
  const { engine } = engineOn({ DOCKER_HOST: `unix://${path}` })
  expect((await engine.request(docker => docker.info())).path).toBe(`/${version}/info`)
})

test('a daemon with SELinux is made to label the socket directory', async () => {
  const path = await startFakeDaemon(socket =>
    socket.write(ok('{"SecurityOptions":["name=selinux"]}')),
  )
  const { engine, config } = engineOn({ DOCKER_HOST: `unix://${path}` })
  const { HostConfig } = createOptions({
    spec: specOf('i'),
    image: 'i',
    containerId: 'c',
    nodeId: 'n',
    env: {},
    network: 'none',
    config: config.docker,
    limits: config.exec,
    userProcessesMax: undefined,
    iofsSource: '/data/iofs/a',
    daemon: await engine.facts(),
  })
  expect(HostConfig?.Binds).toEqual(['/data/iofs/a:/tmp/iofs:Z'])
})

test("a container's variables are in the body, and not in the URL that a daemon logs", async () => {
  let received = ''
  const path = await startFakeDaemon((socket, request) => {
    received += request
    if (request.startsWith('POST') && !request.endsWith('}')) return
    socket.end('HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 10\r\n\r\n{"Id":"1"}')
  })
  const { engine } = engineOn({ DOCKER_HOST: `unix://${path}` })
  await engine.request(docker => docker.createContainer({ name: 'db', Env: ['PASSWORD=sample'] }))
  expect(received).toContain('/containers/create?name=db HTTP/1.1')
  expect(received).toContain('{"Env":["PASSWORD=sample"]}')
})
