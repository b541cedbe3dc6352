/** The command line moves keys from `redis-server` into an app, and back. */

import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { readdirSync } from 'node:fs'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { freePort } from '../../launcher.ts'
import { TestClient } from '../../redis/server/client.ts'
import { localhostFiles } from '../../tls/localhost.ts'
import { Peer } from './peer.ts'

setDefaultTimeout(120_000)

const [peer, fnd] = [new Peer(), new Fnd()]
let source = ''
const run = (...lines: string[]) => peer.send(lines.map(line => line.split(' ')))
const evaluate = async (script: string) => (await peer.send([['eval', script, '0']]))[0]

beforeAll(async () => {
  await Promise.all([peer.start(), fnd.start()])
  const port = await freePort()
  const { ca, cert, key } = localhostFiles
  await run(
    'config set bind 127.0.0.1',
    `config set tls-cert-file ${cert} tls-key-file ${key} tls-auth-clients no tls-port ${port}`,
    'acl setuser mover on >p/w ~* +@read +info +time',
  )
  source = `rediss://mover:p%2Fw@localhost:${port} --source-ca ${ca}`
  for (const app of ['shop', 'partial', 'route', 'all', 'one', 'again']) {
    await fnd.api('PUT', `/fnd/v1/apps/${await fnd.appId(app)}/redis`)
  }
})
afterAll(() => Promise.all([peer.stop(), fnd[Symbol.asyncDispose]()]))

/** Each type once small, and once above the size that moves in one piece. */
const fill = String.raw`for _, size in ipairs({ 1, 10000 }) do
  local function call(name, key, ...) return redis.call(name, key .. '\255\0' .. size, ...) end
  for at = 1, 100 do
    local text = at .. ('\200'):rep(size)
    call('append', 'string', text) call('rpush', 'list', text) call('sadd', 'set', text)
    call('hset', 'hash', at, text) call('zadd', 'zset', 1 / (at - 1), text)
    call('xadd', 'stream', at, 'f', text)
  end
  call('pexpireat', 'hash', '9000000000123')
  local stream = 'stream\255\0' .. size
  for group, count in pairs({ g = 40, h = 9 }) do
    redis.call('xgroup', 'create', stream, group, 0)
    redis.call('xgroup', 'createconsumer', stream, group, 'idle')
    redis.call('xreadgroup', 'group', group, 'a', 'count', count, 'streams', stream, '>')
  end
  call('xclaim', 'stream', 'g', 'b', 0, 7, 'time', '1000500000000') call('xack', 'stream', 'g', 8)
  call('xtrim', 'stream', 'minid', 3) call('xdel', 'stream', 5, 100)
end`

/** A delivery time is compared roughly, since a large stream gives only the time since then. */
const describeKeys = `local found, keys = {}, redis.call('keys', '*')
local function sorted(list) table.sort(list) return list end
for at, key in ipairs(sorted(keys)) do
  local kind, value = redis.call('type', key).ok
  if kind == 'string' then value = redis.call('get', key)
  elseif kind == 'list' then value = redis.call('lrange', key, 0, -1)
  elseif kind == 'set' then value = sorted(redis.call('smembers', key))
  elseif kind == 'zset' then value = redis.call('zrange', key, 0, -1, 'withscores')
  elseif kind == 'hash' then
    value = redis.call('hmget', key, unpack(sorted(redis.call('hkeys', key))))
  else
    value = { redis.call('xrange', key, '-', '+'), redis.call('xinfo', 'groups', key) }
    table.insert(value, { unpack(redis.call('xinfo', 'stream', key), 7) })
    for _, one in ipairs(redis.call('xpending', key, 'g', '-', '+', 100)) do
      table.insert(value, { one[1], one[2], one[3] > 1e9, one[4] })
    end
  end
  found[at] = { key, redis.call('pexpiretime', key), redis.sha1hex(cmsgpack.pack(value)) }
end
return found`

test('all types return unchanged from an import and an export', async () => {
  using user = new Workspace(fnd)
  await run('flushall')
  expect(await evaluate(fill)).toBeNull()
  const expected = await evaluate(describeKeys)
  expect(expected).toHaveLength(12)
  expect(await user.json(`redis import shop ${source}`)).toMatchObject({
    copied: 12,
    source_changed: false,
  })
  expect(await user.ok('redis export shop keys')).toContain('exported 12 keys')
  expect(await user.fails('redis export shop keys')).toContain('--force')
  expect(readdirSync(user.dir).filter(name => name.startsWith('keys'))).toEqual(['keys'])
  await run('flushall')
  const stdin = Bun.file(`${user.dir}/keys`)
  const load = () =>
    Bun.spawn(['redis-cli', '-s', peer.path, '--pipe'], { stdin, stderr: 'ignore' }).stdout.text()
  expect(await load()).toContain('errors: 0,')
  expect(await load()).toContain('errors: 12,')
  expect(await evaluate(describeKeys)).toEqual(expected)
})

test('an import names what it does not copy', async () => {
  using user = new Workspace(fnd)
  await run('flushall', 'set a 1', 'setrange huge 2000000 x')
  const command = `redis import partial ${source}`
  expect(await user.fails(command)).toMatch(/^1 not imported: "huge": .*FND_REDIS_MAX_VALUE/)
  expect(await user.fails(command)).toContain('already has 1 key of the source, such as "a"')
  expect(await user.ok(`${command} --match a --replace`)).toContain('replaced 1 key')
  expect(await user.fails(command.replace('p%2Fw', 'wrong'))).toContain('WRONGPASS')
  expect(await user.fails(command.replace(/ --source-ca.*/, ''))).toMatch(/^3 .*--source-ca/s)
})

test('each database keeps its number in an import, an export and a restore', async () => {
  using user = new Workspace(fnd)
  const inEach = async () => {
    const found = []
    for (const database of [0, 1, 15]) {
      await run(`select ${database}`)
      found.push(await evaluate(describeKeys))
    }
    await run('select 0')
    return found
  }
  await run('flushall', 'set same zero', 'select 15', 'set same last', 'select 1', 'set same one')
  await evaluate(fill)
  const expected = await inEach()

  expect(await user.fails(`redis import all ${source}`)).toMatch(/refused database 1.*\+select/s)
  await run('acl setuser mover +select')
  expect(await user.json(`redis import all ${source}`)).toMatchObject({ copied: 15 })
  expect(await user.json('redis info all')).toMatchObject({ keys: 15 })
  expect(await user.fails(`redis import all ${source} --match same`)).toContain(
    '3 keys of the source, such as "same", "same" in database 1, "same" in database 15',
  )
  const connect = async (app: string) => TestClient.open((await user.ok(`redis url ${app}`)).trim())
  using all = await connect('all')
  await all.call('CONFIG', 'SET', 'notify-keyspace-events', 'Ex')
  await user.ok('backup all.backup')
  expect(await user.ok('restore all.backup --app all --as copy')).toContain('15 Redis keys')
  await user.ok('redis export copy first')
  expect(await user.json('redis import again first')).toMatchObject({ copied: 15 })
  await user.ok('redis export again second')

  await user.ok(`redis import one ${source.replace(' ', '/15 ')}`)
  using one = await connect('one')
  expect(await one.pipeline('GET same', 'INFO keyspace')).toEqual([
    'last',
    '# Keyspace\r\ndb0:keys=1,expires=0,avg_ttl=0\r\n',
  ])

  await run('flushall')
  const stdin = Bun.file(`${user.dir}/second`)
  const load = Bun.spawn(['redis-cli', '-s', peer.path, '--pipe'], { stdin, stderr: 'ignore' })
  expect(await load.stdout.text()).toContain('errors: 0,')
  expect(await inEach()).toEqual(expected)
  await user.ok('redis flush all --yes')
  expect(await user.json('redis info all')).toMatchObject({ keys: 0 })
  using copy = await connect('copy')
  for (const client of [all, copy]) {
    expect(await client.call('CONFIG', 'GET', 'notify-*')).toEqual(['notify-keyspace-events', 'xE'])
  }
})

test('the route runs nothing of a body that has a bad command', async () => {
  const url = `${fnd.url}/fnd/v1/apps/${await fnd.appId('route')}/redis/commands`
  const headers = { authorization: `Bearer ${fnd.token}` }
  const post = (body: string) => fetch(url, { method: 'POST', headers, body })
  for (const bad of [
    'SELECT 16\r\n',
    'BLPOP k 0\r\n',
    'WATCH k\r\n',
    '*2\r\n$3\r\nGET\r\n',
    '*x\r\n',
  ]) {
    expect((await post(`INCR count\r\n${bad}`)).status).toBe(400)
  }
  expect(await (await post('INCR count\r\n')).text()).toBe(':1\r\n')
  expect(await (await post('SELECT 2\r\nINCR count\r\n')).text()).toBe('+OK\r\n:1\r\n')
  expect(await (await post('INCR count\r\n')).text()).toBe(':2\r\n')
})
