/** `fnd deploy --image` and `fnd registries`, against a node with a real daemon and registry. */
import { afterAll, afterEach, beforeAll, describe, expect, setDefaultTimeout, test } from 'bun:test'
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pino from 'pino'
import { readConfig } from '../../../src/config/config.ts'
import { type FndNode, startNode } from '../../../src/node/node.ts'
import { runCli } from '../../cli/run-cli.ts'
import { until } from '../../until.ts'
import { Daemon } from './daemon.ts'
import { makeImages } from './images.ts'
import { newImage, pushNewImage } from './images-of-apps.ts'
import { Registry } from './registry.ts'

let daemon: Daemon
let registry: Registry
let node: FndNode
const dir = mkdtempSync(join(tmpdir(), 'fnd-deploy-image-'))
const dataDir = join(dir, 'data')
const logLines: string[] = []
/** Every response of the node during this test. */
const responses: string[] = []

setDefaultTimeout(120_000)

async function start(env: Record<string, string> = {}): Promise<void> {
  const read = readConfig(
    {},
    {
      FND_DATA: dataDir,
      FND_LISTEN: '127.0.0.1:0',
      FND_SPARE_WORKERS: '0',
      XDG_STATE_HOME: join(dir, 'state'),
      DOCKER_HOST: daemon.host,
      DOCKER_CONFIG: dir,
      ...env,
    },
  )
  if (!read.ok) throw new Error(read.errors.join('; '))
  const log = pino({ level: 'trace' }, { write: line => void logLines.push(line) })
  node = await startNode(read.config, log)
}

beforeAll(async () => {
  daemon = await Daemon.start({ bridge: true })
  registry = await Registry.start({ address: daemon.gateway ?? '' })
  await start()
})

afterAll(async () => {
  await node?.stop()
  await registry?.stop()
  await daemon?.stop()
  rmSync(dir, { recursive: true, force: true })
})

const token = () => readFileSync(join(dataDir, 'admin.token'), 'utf8').trim()

async function cli(args: readonly string[], stdin?: string) {
  const server = { url: node.url, token: token() }
  const result = await runCli([...args, '--json'], { server, ...(stdin ? { stdin } : {}) })
  responses.push(result.stdout, result.stderr)
  // biome-ignore lint/suspicious/noExplicitAny: documents of many commands, checked by each test
  const parsed: any = result.stdout === '' ? undefined : JSON.parse(result.stdout)
  return { ...result, json: parsed }
}

async function api(method: string, path: string, body?: unknown) {
  const response = await fetch(node.url + path, {
    method,
    headers: { authorization: `Bearer ${token()}` },
    ...(body === undefined ? {} : { body: JSON.stringify(body) }),
  })
  const text = await response.text()
  responses.push(text, JSON.stringify([...response.headers]))
  return { status: response.status, text }
}

const inRegistry = (path: string) => pushNewImage(daemon, registry, path)

const setPassword = (app: string) =>
  cli(
    ['registries', 'set', app, registry.name, '--username', registry.username, '--password-stdin'],
    `${registry.password}\n`,
  )

async function createAppWithPassword(app: string): Promise<void> {
  await cli(['apps', 'create', app])
  expect((await setPassword(app)).exitCode).toBe(0)
}

function secretsIn(texts: readonly string[]): string[] {
  const encoded = Buffer.from(`${registry.username}:${registry.password}`).toString('base64')
  const clear = [registry.password, encoded, 'token-secret', 'dG9rZW4tc2VjcmV0']
  return clear.filter(secret => texts.some(text => text.includes(secret)))
}

afterEach(() => expect(secretsIn([...responses, ...logLines])).toEqual([]))

describe('fnd deploy --image', () => {
  test('creates the app, function and trigger as given, and pins the image', async () => {
    await createAppWithPassword('shop')
    const { name } = await inRegistry('p/pay:1')
    const flags = ['--format', 'http', '--dialect', 'iron', '--pause-after-ms', '-1']
    const deployed = await cli(['deploy', '--image', name, '--app', 'shop', ...flags])
    expect(deployed).toMatchObject({ exitCode: 0, stderr: '' })
    expect(deployed.json).toMatchObject({
      app: 'shop',
      fn: 'pay',
      url: `${node.url}/t/shop/pay`,
      image: name,
      digest: expect.stringMatching(/^sha256:[0-9a-f]{64}$/),
    })
    const { digest } = deployed.json
    const shown = (await cli(['fns', 'show', 'shop/pay'])).json
    expect(shown).toMatchObject({
      image: name,
      annotations: {
        'fnd.io/digest': digest,
        'fnd.io/format': 'http',
        'fnd.io/dialect': 'iron',
        'fnd.io/pause-after-ms': -1,
      },
      image_status: { pinned: digest, tag: digest, has_moved: false },
    })
    // The tag moves, but the function keeps its image until it is redeployed.
    const next = await inRegistry('p/pay:1')
    const other = await cli(['deploy', '--image', next.name, '--app', 'shop', '--name', 'other'])
    expect(other.json.digest).not.toBe(digest)
    expect((await cli(['fns', 'show', 'shop/pay'])).json.image_status).toEqual({
      pinned: digest,
      tag: other.json.digest,
      has_moved: true,
    })
    const server = { url: node.url, token: token() }
    const text = await runCli(['fns', 'show', 'shop/pay'], { server })
    expect(text.stdout).toContain(`the tag now points to ${other.json.digest};`)
    const again = await cli(['deploy', '--image', next.name, '--app', 'shop'])
    expect(again.json).toMatchObject({ fn_id: deployed.json.fn_id, digest: other.json.digest })
    // A function that follows the tag is not pinned.
    const always = await cli(['deploy', '--image', name, '--app', 'shop', '--pull', 'always'])
    expect(always.json.digest).toBeNull()
    const { annotations } = (await cli(['fns', 'show', 'shop/pay'])).json
    expect(annotations['fnd.io/digest']).toBeUndefined()
    expect(annotations['fnd.io/pull']).toBe('always')
  })

  test("accepts a function's VOLUME only with --volume for its path", async () => {
    const { name } = await newImage(daemon, ['VOLUME /spool'])
    const options = { server: { url: node.url, token: token() }, env: { DOCKER_HOST: 'none' } }
    const deploy = ['deploy', '--image', name, '--app', 'spooler', '--format', 'default']
    expect((await runCli(deploy, options)).stderr).toContain('image has Volume definition')
    const { exitCode, stderr } = await runCli([...deploy, '--volume', '/spool'], options)
    expect(exitCode, stderr).toBe(0)
  })

  test('fails with the message of the registry, and creates no function', async () => {
    await createAppWithPassword('shop')
    const failed = await cli(['deploy', '--image', `${registry.name}/p/none:1`, '--app', 'shop'])
    expect(failed.exitCode).toBe(1)
    expect(failed.stderr).toContain(`Failed to pull image '${registry.name}/p/none:1'`)
    expect((await cli(['fns', 'show', 'shop/none'])).exitCode).toBe(5)
    const bad = await cli(['deploy', '--image', 'Bad Image', '--app', 'shop', '--name', 'bad'])
    expect(bad.stderr).toContain('is not a reference')
  })

  test.each([
    [['--image', 'x', 'hello.ts']],
    [['--image', 'x', '--exec']],
    [['--image', 'x', '--watch']],
    [[]],
    [['--image', 'x', '--pause-after-ms', '1.5']],
    [['--image', 'x', '--pull', 'sometimes']],
  ])('%p is a usage error', async args => {
    expect((await cli(['deploy', ...args])).exitCode).toBe(2)
  })
})

describe('a call', () => {
  test('runs the image that was deployed, pulled with the credentials of its app', async () => {
    await makeImages(daemon.docker, ['fn-static'])
    const name = await registry.push(daemon.docker, 'fn-static:1', 'p/hello:1')
    await createAppWithPassword('calls')
    const { json } = await cli(['deploy', '--image', name, '--app', 'calls'])
    const received = await fetch(json.url, { method: 'POST', body: 'abc' })
    expect([received.status, await received.text()]).toEqual([200, 'abc'])
  })

  test('reports why the image is unavailable, with a matching status', async () => {
    await createAppWithPassword('calls')
    const { id } = JSON.parse((await api('GET', '/v2/apps?name=calls')).text).items[0]
    const call = async (image: string, more = {}) => {
      const fn = { app_id: id, name: `f${Bun.randomUUIDv7()}`, image, ...more }
      const created = JSON.parse((await api('POST', '/v2/fns', fn)).text)
      const received = await fetch(`${node.url}/invoke/${created.id}`, { method: 'POST' })
      return { status: received.status, body: (await received.json()) as { message: string } }
    }
    const missing = `${registry.name}/p/none:1`
    const message = expect.stringContaining(`Failed to pull image '${missing}'`)
    expect(await call(missing)).toMatchObject({ status: 404, body: { message } })
    expect(await call(`${daemon.gateway}:9/x:1`)).toMatchObject({ status: 502 })
    expect(await call('Not A Reference')).toMatchObject({ status: 400 })
    expect(await call('made:never', { annotations: { 'fnd.io/pull': 'never' } })).toMatchObject({
      status: 404,
    })
    await makeImages(daemon.docker, ['fn-volume'])
    expect(await call('fn-volume:1')).toMatchObject({
      status: 400,
      body: { message: expect.stringContaining('image has Volume definition') },
    })
  })
})

test("a token for one app deploys its image, and cannot run another app's", async () => {
  const tokenFor = async (app: string): Promise<string> =>
    (await cli(['tokens', 'create', app, '--role', 'deploy', '--app', app])).json.token
  const [owner, rival] = [await tokenFor('owner'), await tokenFor('rival')]
  const run = (token: string, line: string, stdin = '') =>
    runCli(line.split(' '), { server: { url: node.url, token }, stdin })
  const post = (path: string) => fetch(node.url + path, { method: 'POST', body: 'abc' })
  await makeImages(daemon.docker, ['fn-static'])
  // The first deploy creates the app.
  expect((await run(rival, 'deploy --image fn-static:1 --app rival --name f')).exitCode).toBe(0)
  expect(await (await post('/t/rival/f')).text()).toBe('abc')

  // An image of its own, which the daemon has under no public name.
  const container = await daemon.docker.createContainer({ Image: 'fn-static:1' })
  await container.commit({ repo: 'own', tag: '1', comment: 'private' })
  await container.remove()
  const name = await registry.push(daemon.docker, 'own:1', 'p/own:1')
  await daemon.docker.getImage('own:1').remove()
  await run(owner, 'apps create owner')
  const login = `registries set owner ${registry.name} --username ${registry.username}`
  await run(owner, `${login} --password-stdin`, registry.password)
  const deployed = await run(owner, `deploy --image ${name} --app owner --name f --json`)
  expect(deployed).toMatchObject({ exitCode: 0, stderr: '' })
  expect(await (await post('/t/owner/f')).text()).toBe('abc')

  const { digest } = JSON.parse(deployed.stdout)
  const { Id: id } = await daemon.docker.getImage(name).inspect()
  expect((await run(rival, `deploy --image ${name} --app owner`)).stderr).toContain('app rival')
  const references = [name, name.replace(/:1$/, `@${digest}`), id, id.slice(7, 19)]
  const pinned = `fn-static:1 --annotation fnd.io/digest=${id}`
  for (const image of [...references, `${name} --pull never`, pinned]) {
    if (image !== pinned) {
      const refused = await run(rival, `deploy --image ${image} --app rival --name g`)
      expect(refused.stderr, image).toContain('Failed to pull image')
    }
    // An update is stored without a pull, so its rollout and the call must refuse it.
    await run(rival, `fns update rival/f --image ${image} --no-wait`)
    expect((await run(rival, 'restart rival/f --stop-first')).exitCode, image).toBe(0)
    expect(await (await post('/t/rival/f')).text(), image).toContain('Failed to pull image')
  }
})

test('a hung registry blocks only its own function, whose calls report it', async () => {
  await node.stop()
  await start({ FND_WAIT_TIMEOUT: '10s', FND_MAX_STARTS: '1' })
  await createAppWithPassword('waits')
  const { id } = JSON.parse((await api('GET', '/v2/apps?name=waits')).text).items[0]
  const { name } = await inRegistry('p/slow:1')
  await makeImages(daemon.docker, ['fn-static'])
  const idOf = async (fn: object) =>
    JSON.parse((await api('POST', '/v2/fns', { app_id: id, ...fn })).text).id
  const slow = await idOf({ name: 'slow', image: name })
  const quick = await idOf({ name: 'quick', image: 'fn-static:1' })
  const call = (fnId: string) => fetch(`${node.url}/invoke/${fnId}`, { method: 'POST', body: 'x' })
  registry.hold()
  const [waiting] = [1, 2, 3].map(() => call(slow))
  await until(async () => (await api('GET', '/fnd/v1/images')).text.includes(name))
  expect((await call(quick)).status).toBe(200)
  const received = (await waiting) as Response
  expect([received.status, await received.json()]).toMatchObject([
    503,
    { message: expect.stringMatching(/too busy: its image is being pulled, the registry has not/) },
  ])
  const { pulls } = JSON.parse((await api('GET', '/fnd/v1/images')).text)
  expect(pulls).toMatchObject([{ image: name, layers: 0 }])
  registry.release()
  await node.stop()
  await start()
})

describe('credentials of an app', () => {
  test('are listed without the secret, replaced, and removed', async () => {
    await cli(['apps', 'create', 'books'])
    const { json: set } = await setPassword('books')
    expect(set).toMatchObject({ host: registry.name, username: registry.username })
    await cli(
      ['registries', 'set', 'books', 'index.docker.io', '--identity-token-stdin'],
      'token-secret',
    )
    const { json } = await cli(['registries', 'ls', 'books'])
    expect(json.map((one: { host: string }) => one.host).sort()).toEqual(
      [registry.name, 'docker.io'].sort(),
    )
    expect(Object.keys(json[0]).sort()).toEqual(['host', 'updated_at', 'username'])
    expect((await cli(['registries', 'rm', 'books', 'docker.io'])).exitCode).toBe(0)
    expect((await cli(['registries', 'rm', 'books', 'docker.io'])).exitCode).toBe(5)
    expect((await cli(['registries', 'ls', 'books'])).json).toHaveLength(1)
    const { name } = await inRegistry('p/books:1')
    expect((await cli(['deploy', '--image', name, '--app', 'books'])).exitCode).toBe(0)
    // Another app needs its own credentials.
    expect((await cli(['deploy', '--image', name, '--app', 'thief'])).exitCode).toBe(1)
  })

  test('without a secret, or with both kinds, are a usage error', async () => {
    await cli(['apps', 'create', 'books'])
    expect((await cli(['registries', 'set', 'books', 'r.example'])).exitCode).toBe(2)
    const both = ['--password-stdin', '--identity-token-stdin']
    expect((await cli(['registries', 'set', 'books', 'r.example', ...both])).exitCode).toBe(2)
    const nobody = await cli(['registries', 'set', 'books', 'r.example', '--password-stdin'], 'pw')
    expect(nobody.stderr).toContain('username is missing')
  })

  test('never appear in plain text in a response, log line or file', async () => {
    await createAppWithPassword('hidden')
    const setToken = ['registries', 'set', 'hidden', 'r.example', '--identity-token-stdin']
    expect((await cli(setToken, 'token-secret')).exitCode).toBe(0)
    const { items: apps } = JSON.parse((await api('GET', '/v2/apps')).text)
    for (const { id } of apps) {
      const path = `/fnd/v1/apps/${id}/registries`
      await api('GET', path)
      await api('GET', `${path}/${registry.name}`)
      await api('GET', `/v2/apps/${id}`)
      await api('PUT', `${path}/${registry.name}`, { username: 1, password: registry.password })
      await api('PUT', `${path}/a b`, { username: 'x', password: registry.password })
    }
    for (const path of ['status', 'doctor', 'images']) await api('GET', `/fnd/v1/${path}`)
    await node.stop()
    const files = readdirSync(dataDir, { recursive: true, encoding: 'utf8' })
      .map(name => join(dataDir, name))
      .filter(path => statSync(path).isFile())
    expect(files.length).toBeGreaterThan(4)
    const texts = [...responses, ...logLines, ...files.map(path => readFileSync(path, 'latin1'))]
    expect(secretsIn(texts)).toEqual([])
    expect(statSync(join(dataDir, 'secrets.key')).mode & 0o777).toBe(0o600)
    expect(statSync(join(dataDir, 'images.json')).mode & 0o777).toBe(0o600)
    await start()
    // They still work after a restart.
    const { name } = await inRegistry('p/later:1')
    expect((await cli(['deploy', '--image', name, '--app', 'hidden'])).exitCode).toBe(0)
  })

  test('encrypted with another key are reported as such, and can be set again', async () => {
    await createAppWithPassword('lost')
    await node.stop()
    rmSync(join(dataDir, 'secrets.key'))
    await start()
    const { name } = await inRegistry('p/lost:1')
    const deploy = () => cli(['deploy', '--image', name, '--app', 'lost'])
    const failed = await deploy()
    expect(failed.stderr).toContain('encrypted with a different secrets.key; set them again')
    await setPassword('lost')
    expect((await deploy()).exitCode).toBe(0)
  })
})
