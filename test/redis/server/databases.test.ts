/** What connections see of an app's databases. test/system/redis compares them with Redis. */
import { expect, test } from 'bun:test'
import { runAdminCommands } from '../../../src/redis/admin-commands.ts'
import { until } from '../../until.ts'
import { openService } from './in-process.ts'

const [ok, none] = ['+OK\r\n', '$-1\r\n']
const bulk = (text: string) => `$${text.length}\r\n${text}\r\n`

test('a flush leaves the other databases and apps, and only RESET returns to 0', async () => {
  await using service = await openService()
  const [client, other] = [await service.connect('a'), await service.connect('b')]
  await other.call('SELECT 1', 'SET page b')
  await client.call('SET session s', 'SELECT 1', 'SET page a', 'FLUSHDB', 'SET new 1')
  expect(await service.server.countKeys('a')).toBe(2)
  expect(await client.call('GET page', 'GET session')).toBe(none + none)
  expect(await client.call('AUTH b', 'GET page')).toBe(ok + bulk('b'))
  expect(await client.call('RESET', 'AUTH a', 'GET session')).toEndWith(bulk('s'))
  await client.call('FLUSHALL')
  expect([await service.server.countKeys('a'), await service.server.countKeys('b')]).toEqual([0, 1])
})

test.each(['16', '-1', 'cache'])(
  'a client that begins with SELECT %s gets no keys',
  async index => {
    await using service = await openService()
    const [owner, lost] = [await service.connect('a'), await service.connect('a')]
    await owner.call('SET session s')
    expect(await lost.call(`SELECT ${index}`, 'FLUSHDB')).toMatch(/^-ERR .*\r\n-ERR .*was refused/)
    expect(await lost.call('MULTI', 'FLUSHDB', 'EXEC')).toContain('-EXECABORT')
    expect(await lost.call('SELECT 0', 'GET session')).toBe(ok + bulk('s'))
    // A client that has used a database keeps it, as in Redis.
    expect(await owner.call(`SELECT ${index}`, 'GET session')).toEndWith(bulk('s'))
  },
)

test('during an upgrade, nothing that names another database runs in database 0', async () => {
  await using service = await openService()
  service.cluster.isUpgradePending = true
  const [client, cache] = [await service.connect('a'), await service.connect('a')]
  await client.call('SET session s')
  const refusal = /^-ERR databases other than 0 need a newer fnd on every node/m
  expect(await cache.call('SELECT 1', 'PUBLISH news x')).toBe(`${ok}:0\r\n`)
  for (const command of ['FLUSHDB', 'GET session', 'BLPOP q 0', 'WATCH session']) {
    expect(await cache.call(command)).toMatch(refusal)
  }
  expect(await cache.call('MULTI', 'EXEC')).toContain('-EXECABORT')
  expect(await client.call('MULTI', 'SELECT 1', 'FLUSHDB', 'EXEC')).toContain('-EXECABORT')
  const script = ['EVAL', "redis.pcall('select', 1) redis.call('flushdb')", '0']
  for (const command of ['MOVE session 1', 'SWAPDB 0 1', 'COPY session s DB 1', script]) {
    expect(await client.call(command)).toMatch(refusal)
  }
  const body = Buffer.from('SELECT 1\r\nFLUSHDB\r\n')
  await expect(runAdminCommands(service.server, 'a', body)).rejects.toThrow('newer fnd')
  service.cluster.isUpgradePending = false
  expect(await cache.call('SET page p', 'DBSIZE')).toBe(`${ok}:1\r\n`)
  expect(await client.call('GET session', 'GET page')).toBe(bulk('s') + none)
  expect(service.faults).toEqual([])
})

test('a blocked client waits in its database, and gets what a move or swap brings', async () => {
  await using service = await openService()
  const [writer, second] = [await service.connect('a'), await service.connect('a')]
  const [first, reader] = [await service.connect('a'), await service.connect('a')]
  const popped = [first.call('SELECT 1', 'BLPOP q 0'), second.call('SELECT 2', 'BLPOP q 0')]
  const read = reader.call('SELECT 3', 'XREAD BLOCK 0 STREAMS s $')
  const areBlocked = async () => (await writer.call('INFO clients'))?.includes('blocked_clients:3')
  await until(areBlocked)
  expect(await writer.call('RPUSH q one', 'XADD s 1 f zero', 'LLEN q')).toEndWith(':1\r\n')
  await writer.call('MOVE q 2', 'SELECT 4', 'RPUSH q two', 'SWAPDB 4 1')
  await writer.call('SELECT 3', 'XADD s 2 f three')
  expect(await Promise.all([...popped, read])).toEqual([
    expect.stringContaining('two'),
    expect.stringContaining('one'),
    expect.stringContaining('three'),
  ])
})

test('a watch concerns one database, and an aborted transaction selects none', async () => {
  await using service = await openService()
  const [client, other] = [await service.connect('a'), await service.connect('a')]
  const execAfter = async (...changes: string[]) => {
    await client.call('SELECT 1', 'SET k 1', 'WATCH k', 'SELECT 0')
    await other.call(...changes)
    const text = await client.call('MULTI', 'SELECT 5', 'EXEC', 'CLIENT INFO')
    return /db=\d+/.exec(text ?? '')?.[0]
  }
  expect(await execAfter('SET k 2', 'FLUSHDB')).toBe('db=5')
  for (const change of ['FLUSHDB', 'FLUSHALL', 'SWAPDB 1 2', 'MOVE k 3']) {
    expect(await execAfter('SELECT 1', change)).toBe('db=0')
  }
})

test('channels belong to no database', async () => {
  await using service = await openService()
  const [subscriber, publisher] = [await service.connect('a'), await service.connect('a')]
  subscriber.send('SELECT 1', 'SUBSCRIBE news')
  await until(() => subscriber.received.includes('subscribe'))
  expect(await publisher.call('SELECT 2', 'PUBLISH news hello')).toBe(`${ok}:1\r\n`)
  await until(() => subscriber.received.includes('hello'))
})

test('keyspace events name their database, and come only from what was committed', async () => {
  await using service = await openService()
  const [subscriber, client] = [await service.connect('a'), await service.connect('a')]
  subscriber.send('PSUBSCRIBE __keyevent@*')
  await until(() => subscriber.received.includes('psubscribe'))
  await client.call('SET before v')
  for (const flags of ['Em', 'E?']) {
    expect(await client.call(`CONFIG SET notify-keyspace-events ${flags}`)).toStartWith('-ERR')
  }
  const set = await client.call('CONFIG SET notify-keyspace-events EA', 'CONFIG GET notify-*')
  expect(set).toEndWith(bulk('AE'))
  const stopped = "redis.call('set', 'undone', 1) while true do end"
  const members = Array.from({ length: 13_000 }, (_, at) => String(at))
  await client.call('SELECT 2', 'SET k v')
  await client.call(['EVAL', stopped, '0'], ['SADD', 'long', ...members], 'PEXPIRE k 20')
  await until(() => subscriber.received.includes('expired'))
  const events = subscriber.received.matchAll(/__keyevent@(\d+)__:(\w+)\r\n.*\r\n(\w+)/g)
  expect(Array.from(events, match => match.slice(1).join(' '))).toEqual([
    '2 set k',
    '2 sadd long',
    '2 expire k',
    '2 expired k',
  ])
})
