/** Redis on one node of the compiled binary: the command line, connections and limits. */
import { describe, expect, setDefaultTimeout, test } from 'bun:test'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { respondsWith, Workspace } from '../../deploy/workspace.ts'
import { Fnd, sharedFnd } from '../../e2e/fnd.ts'
import { localhostFiles, localhostPem } from '../../tls/localhost.ts'
import { until } from '../../until.ts'
import { TestClient } from './client.ts'

setDefaultTimeout(120_000)

const fnd = sharedFnd({
  FND_HOT_START_TIMEOUT_MSECS: '60000',
  FND_REDIS_MAX_BYTES: '1MiB',
  FND_REDIS_MAX_VALUE: '256KiB',
  FND_REDIS_MAX_CONNECTIONS: '8',
  FND_REDIS_MAX_PIPELINE: '20',
  FND_REDIS_MAX_BACKLOG: '1MiB',
  FND_REDIS_MAX_SCRIPT_MEMORY: '4MiB',
  FND_REDIS_MAX_SCRIPT_STEPS: '1000000',
})

async function enable(app: string, node = fnd): Promise<string> {
  const path = `/fnd/v1/apps/${await node.appId(app)}/redis`
  await node.api('PUT', path)
  return (await node.api('GET', `${path}/url`)).url
}

const failed = (code: string) => expect.stringMatching(new RegExp(`^-${code}`))
const hits = (limit: string) => fnd.currentMetric(`fnd_redis_limit_hits_total{limit="${limit}"}`)

const counter = `const redis = new Bun.RedisClient(process.env.REDIS_URL)
await redis.ping()
export default async () => String(await redis.incr('calls'))`

describe('the command line', () => {
  test('enables, describes, rotates, flushes and disables', async () => {
    // No other app may have enabled Redis.
    await using node = await Fnd.start({ FND_HOT_START_TIMEOUT_MSECS: '60000' })
    using work = new Workspace(node)
    const fn = await node.deploy(
      'env',
      { source: respondsWith('url', 'REDIS_URL') },
      { app: 'life' },
    )
    expect(await work.get(fn.url)).toBe('url undefined')
    expect(await work.fails('redis url life')).toContain('fnd redis enable')
    expect(existsSync(join(node.dataDir, 'redis.port'))).toBe(false)

    await work.ok('redis enable life')
    const url = (await work.ok('redis url life')).trim()
    expect(url).toMatch(/^redis:\/\/default:\w{48}@127\.0\.0\.1:\d+$/)
    expect(await work.get(fn.url)).toBe(`url ${url}`)
    expect(await enable('life', node)).toBe(url)
    using first = await TestClient.open(url)
    await first.call('SET', 'a', '1')
    expect(await work.ok('redis info life')).toMatch(/keys +1\n.*\nconnections +1\n/)
    expect((await work.run('status')).stdout).toMatch(/redis +1 app with .* 1 connection at 127/)

    await work.ok('redis rotate life')
    await first.closed()
    await expect(TestClient.open(url)).rejects.toThrow('WRONGPASS')
    const rotated = await enable('life', node)
    expect(await work.get(fn.url)).toBe(`url ${rotated}`)
    using second = await TestClient.open(rotated)
    expect(await second.call('GET', 'a')).toBe('1')
    await work.ok('redis flush life --yes')
    expect(await second.pipeline('GET a', 'SET a 2')).toEqual([null, 'OK'])

    await work.ok('redis disable life --yes')
    await second.closed()
    expect(await work.get(fn.url)).toBe('url undefined')
    using refused = new TestClient(rotated)
    expect(await refused.call('PING')).toBeUndefined()
    using third = await TestClient.open(await enable('life', node))
    expect(await third.call('GET', 'a')).toBeNull()
    await node.api('DELETE', `/v2/apps/${fn.appId}`)
    await third.closed()
  })

  test("the app's own URL wins, and a function without a network is told so", async () => {
    await enable('own')
    const code = { source: respondsWith('url', 'REDIS_URL') }
    const own = await fnd.deploy('a', code, { app: 'own', config: { REDIS_URL: 'redis://mine' } })
    const secret = await fnd.deploy('b', code, { app: 'own' })
    await fnd.api('PUT', `/fnd/v1/fns/${secret.id}/secrets`, { set: { REDIS_URL: 'redis://s' } })
    await fnd.deploy('c', code, { app: 'own', settings: { network: 'none' } })
    expect(await (await fetch(own.url)).text()).toBe('url redis://mine')
    expect(await (await fetch(secret.url)).text()).toBe('url redis://s')
    expect((await fnd.api('GET', `/fnd/v1/apps/${own.appId}/redis`)).not_connected).toEqual([
      { fn: 'a', reason: 'it has its own REDIS_URL' },
      { fn: 'b', reason: 'it has its own REDIS_URL' },
      { fn: 'c', reason: 'its network is none' },
    ])
  })

  test('redis: true serves the first start, and is exported', async () => {
    const project = (redis: string) => `name: yaml\n${redis}\nfunctions: { n: { code: n.js } }`
    using work = new Workspace(fnd, { 'app.yaml': project('redis: true'), 'n.js': counter })
    expect(await work.ok('deploy')).toContain('+ app yaml: redis enabled')
    expect(await work.get('/t/yaml/n')).toBe('1')
    await work.ok('export out --app yaml')
    expect(readFileSync(join(work.dir, 'out/yaml/app.yaml'), 'utf8')).toContain('redis: true')
    work.write({ 'app.yaml': project('redis: false'), 'n.js': 'export default () => 1' })
    expect(await work.ok('deploy')).toContain('~ app yaml: redis disabled, and its keys kept')
    expect(await work.ok('diff out')).toContain('~ app yaml: redis enabled')
    expect(await work.json('redis info yaml')).toEqual({ enabled: false, kept_keys: 1 })
    const question = await work.fails('redis disable yaml')
    expect(question).toContain('1 Redis key')
    expect(question).toContain('fnd redis enable yaml && fnd redis export yaml')
    await work.ok('backup off.fnd')
    await work.ok('deploy out')
    expect(await work.get('/t/yaml/n')).toBe('2')

    await work.ok('restore off.fnd --app yaml --yes')
    expect(await work.json('redis info yaml')).toEqual({ enabled: false, kept_keys: 1 })
    await work.ok('redis disable yaml --yes')
    await work.ok('deploy out')
    expect(await work.get('/t/yaml/n')).toBe('1')
  })

  test('a deploy suggests Redis for a client library without a URL', async () => {
    using work = new Workspace(fnd, {
      'package.json': '{ "dependencies": { "connect-redis": "9" } }',
      'index.js': 'export default () => 1',
    })
    const deploy = () => work.run('deploy . --app hint --name f --no-check')
    const hint = expect.stringContaining('fnd redis enable hint')
    expect(await deploy()).toMatchObject({ code: 0, stderr: hint })
    await enable('hint')
    expect(await deploy()).toMatchObject({ code: 0, stderr: expect.not.stringContaining('redis') })
  })
})

describe('a connection', () => {
  test('must authenticate, with small requests', async () => {
    const url = await enable('login')
    const { password } = new URL(url)
    using client = new TestClient(url)
    expect(
      await client.pipeline('GET a', 'HELLO 3', 'AUTH wrong', `AUTH admin ${password}`, 'HELLO 4'),
    ).toEqual(['NOAUTH', 'NOAUTH', 'WRONGPASS', 'WRONGPASS', 'NOPROTO'].map(failed))
    const large = ['SET', 'a', 'x'.repeat(10_000)]
    expect(
      await client.pipeline(`HELLO 3 AUTH default ${password} SETNAME me`, large, 'CLIENT GETNAME'),
    ).toEqual([expect.arrayContaining(['proto', 3, 'role', 'master']), 'OK', 'me'])
    expect(await client.pipeline('RESET', 'PING', large)).toEqual([
      'RESET',
      failed('NOAUTH'),
      failed('ERR Protocol error'),
    ])
    await client.closed()
  })

  test('sees only its own app', async () => {
    using one = await TestClient.open(await enable('one'))
    using other = await TestClient.open(await enable('other'))
    await one.pipeline('SET k 1', 'CLIENT SETNAME first', 'PSUBSCRIBE *', 'SUBSCRIBE c')
    expect(
      await other.pipeline('GET k', 'PUBLISH c m', 'PUBSUB CHANNELS', 'CLIENT KILL TYPE pubsub'),
    ).toEqual([null, 0, [], 0])
    expect(await other.call('CLIENT', 'LIST')).not.toContain('first')
    expect(await one.call('PING')).toEqual(['pong', ''])
    expect(await one.call('GET', 'k')).toEqual(failed("ERR Can't execute 'get'"))
  })

  test('gets the replies of a pipeline in order, even after it stops sending', async () => {
    using client = await TestClient.open(await enable('order'))
    const rounds = Array.from({ length: 150 }, (_, at) => at + 1)
    client.send(...rounds.flatMap(n => ['INCR n', 'NOPE', 'MULTI', 'GET n', 'EXEC', `ECHO ${n}`]))
    client.socket.end('ping "the end"\r\n')
    await client.closed()
    const unknown = failed('ERR unknown command')
    expect(client.received).toEqual([
      ...rounds.flatMap(n => [n, unknown, 'OK', 'QUEUED', [`${n}`], `${n}`]),
      'the end',
    ])
  })

  test('runs transactions as Redis does', async () => {
    using client = await TestClient.open(await enable('multi'))
    const last = async (...commands: string[]) => (await client.pipeline(...commands)).at(-1)
    expect(await last('EXEC')).toBe('-ERR EXEC without MULTI')
    expect(await last('MULTI', 'SET a 1', 'GET', 'EXEC')).toEqual(failed('EXECABORT'))
    expect(await last('WATCH a', 'SET a 2', 'MULTI', 'GET a', 'EXEC')).toBeNull()
    expect(await last('WATCH a', 'MULTI', 'DISCARD', 'SET a 3', 'MULTI', 'GET a', 'EXEC')).toEqual([
      '3',
    ])
    expect(
      await last('MULTI', 'MULTI', 'CLIENT SETNAME x', 'INCR a', 'CLIENT GETNAME', 'PING', 'EXEC'),
    ).toEqual(['OK', 4, 'x', 'PONG'])
  })

  test('that leaves while it is blocked takes nothing', async () => {
    const url = await enable('blocked')
    using waiter = await TestClient.open(url)
    using other = await TestClient.open(url)
    const isBlocked = async () => `${await other.call('CLIENT', 'LIST')}`.includes('flags=b')
    expect(await waiter.send('SET a 1', 'BLPOP q 0').take(1)).toEqual(['OK'])
    await until(isBlocked)
    waiter.socket.end()
    await waiter.closed()
    expect(await other.pipeline('RPUSH q x', 'LLEN q')).toEqual([1, 1])
  })
})

describe('a limit gives an error that names it, and is counted', () => {
  test('values, transactions, scripts and bytes', async () => {
    using client = await TestClient.open(await enable('limits'))
    expect(await client.pipeline(['SET', 'a', 'x'.repeat(300_000), 'NX'], 'PING')).toEqual([
      failed('ERR .*FND_REDIS_MAX_VALUE'),
      'PONG',
    ])
    const long = await client.pipeline('MULTI', ...Array(21).fill('INCR n'), 'EXEC', 'GET n')
    expect(long.slice(-3)).toEqual([failed('ERR .*MAX_PIPELINE'), failed('EXECABORT'), null])
    expect(await client.call('EVAL', 'while true do end', '0')).toEqual(failed('.*SCRIPT_STEPS'))
    const hungry = 'local s = "x" for i = 1, 24 do s = s .. s end'
    expect(await client.call('EVAL', hungry, '0')).toEqual(failed('.*SCRIPT_MEMORY'))
    const sets = Array.from({ length: 7 }, (_, at) => ['SET', `k${at}`, 'x'.repeat(200_000)])
    expect((await client.pipeline(...sets)).at(-1)).toEqual(failed('OOM'))
    for (const limit of ['value', 'pipeline', 'script_steps', 'script_memory', 'bytes']) {
      expect(await hits(limit), limit).toBeGreaterThan(0)
    }
    const { cluster } = await fnd.api('GET', '/fnd/v1/status')
    expect(cluster.warnings).toContainEqual(expect.objectContaining({ code: 'redis-full' }))
  })

  test('connections', async () => {
    const url = await enable('crowd')
    using clients = new DisposableStack()
    for (let count = 0; count < 8; count++) clients.use(await TestClient.open(url))
    await expect(TestClient.open(url)).rejects.toThrow('FND_REDIS_MAX_CONNECTIONS')
    expect(await hits('connections')).toBe(1)
  })

  test('a subscriber that does not read is dropped, while other clients only wait', async () => {
    const url = await enable('backlog')
    using subscriber = await TestClient.open(url)
    using client = await TestClient.open(url)
    const large = 'x'.repeat(200_000)
    await subscriber.call('SUBSCRIBE', 'c')
    subscriber.socket.pause()
    await until(async () => (await client.call('PUBLISH', 'c', large)) === 0)
    subscriber.socket.resume()
    await subscriber.closed()
    expect(subscriber.received.at(-1)).toEqual(failed('ERR .*FND_REDIS_MAX_BACKLOG'))
    expect(await hits('backlog')).toBe(1)

    client.socket.pause()
    client.send(...Array(100).fill(['ECHO', large]))
    await until(async () => (await fnd.metric('fnd_redis_backlog_bytes')) > 2 ** 20)
    client.socket.resume()
    expect((await client.take(100)).filter(reply => reply === large)).toHaveLength(100)
  })
})

test('an instance can use Redis while the node stops, and the URL survives a restart', async () => {
  const url = await enable('restart')
  const source = `const redis = new Bun.RedisClient(process.env.REDIS_URL)
export default async () => {
  await redis.set('state', 'running')
  await redis.blpop('go', 0)
  await redis.set('state', 'finished')
}`
  const fn = await fnd.deploy('slow', { source }, { app: 'restart', timeout: 120 })
  using client = await TestClient.open(url)
  const call = fetch(fn.url)
  await until(async () => (await client.call('GET', 'state')) === 'running')
  const stopped = fnd.stop()
  await until(() => fetch(`${fnd.url}/readyz`).then(({ ok }) => !ok, Boolean))
  await client.call('RPUSH', 'go', '1')
  expect((await call).ok).toBe(true)
  expect(await stopped).toBe(0)
  await fnd.start()
  const again = await enable('restart')
  expect(again).toBe(url)
  using after = await TestClient.open(again)
  expect(await after.call('GET', 'state')).toBe('finished')
  expect(fnd.logText()).not.toContain(new URL(url).password)
})

test('an address other than loopback requires TLS', async () => {
  await using plain = new Fnd({ FND_REDIS_LISTEN: '0.0.0.0:0' })
  await expect(plain.start()).rejects.toThrow('FND_REDIS_LISTEN: an address other than loopback')

  await using secure = await Fnd.start({
    FND_REDIS_LISTEN: '0.0.0.0:0',
    FND_TLS_CERT_FILE: localhostFiles.cert,
    FND_TLS_KEY_FILE: localhostFiles.key,
  })
  using work = new Workspace(secure)
  const options = { env: { FND_URL: `https://localhost:${secure.port}`, FND_CA: localhostPem.ca } }
  await work.ok('apps create shop', options)
  await work.ok('redis enable shop', options)
  const url = (await work.ok('redis url shop', options)).trim()
  expect(url).toMatch(/^rediss:\/\/default:\w+@localhost:/)
  using client = await TestClient.open(url, localhostPem.ca)
  expect(await client.pipeline('SET a 1', 'GET a')).toEqual(['OK', '1'])
  await expect(TestClient.open(url)).rejects.toThrow('AUTH')
})

test('enabling Redis on a taken port says that the change was made', async () => {
  await using blocked = await Fnd.start({ FND_REDIS_LISTEN: `127.0.0.1:${fnd.port}` })
  using work = new Workspace(blocked)
  await work.ok('apps create shop')
  const { code, stderr } = await work.run('redis enable shop')
  expect(stderr).toMatch(/The change was made, but .*: cannot listen on 127.0.0.1/)
  expect(code).toBe(1)
})

test('INFO has the keys and counters of its own app only', async () => {
  using busy = await TestClient.open(await enable('counted'))
  using idle = await TestClient.open(await enable('uncounted'))
  await busy.pipeline('SET a 1 EX 1000', 'MGET a b c')
  expect(await busy.call('INFO', 'stats')).toMatch(/received:1\r.*hits:1\r\nkeyspace_misses:2/s)
  expect(await busy.call('INFO')).toContain('db0:keys=1,expires=1')
  expect(await idle.call('INFO', 'all')).toMatch(/processed:2\r.*hits:0.*# Keyspace\r\n$/s)
})
