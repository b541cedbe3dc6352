/** What a copy of keys does when its source changes, its target is full, or it is stopped. */
import { expect, test } from 'bun:test'
import { parseRedisUrl, RedisConnection } from '../../src/cli/apps/redis-copy/connection.ts'
import { Copier, type CopyOptions } from '../../src/cli/apps/redis-copy/copier.ts'
import { exportKeys } from '../../src/cli/apps/redis-copy/export.ts'
import { ReplyReader, type Send, tooLarge } from '../../src/cli/apps/redis-copy/resp.ts'
import { Source } from '../../src/cli/apps/redis-copy/source.ts'
import type { Session } from '../../src/cli/session.ts'
import type { Args } from '../../src/redis/types.ts'
import { MemoryRedis } from './commands/memory.ts'
import { openExecutor } from './replication/executor.ts'

function sendTo(redis: MemoryRedis, before?: (command: Args) => void): Send {
  return async commands => {
    const reader = new ReplyReader()
    for (const command of commands) {
      before?.(command)
      const outcome = redis.execute({ command })
      if ('reply' in outcome) reader.feed(Buffer.from(outcome.reply, 'latin1'))
    }
    return reader.replies
  }
}

/** The source has a small key, and a list that is read in two pages. `midway` runs between them. */
async function prepare(
  to: MemoryRedis,
  midway?: (from: MemoryRedis) => void,
  options: Partial<CopyOptions> = {},
) {
  const from = new MemoryRedis()
  from.run('set small 1')
  from.run('rpush large', ...Array.from({ length: 20 }, (_, at) => String(at).padEnd(50_000)))
  const send = sendTo(from, ([name, , cursor]) => {
    if (name === 'FND.LSCAN' && cursor !== '0') midway?.(from)
  })
  const source = await Source.ofApp(send, '*')
  const failures: string[] = []
  const copier = new Copier({
    source,
    target: sendTo(to),
    existing: 'refuse',
    signal: new AbortController().signal,
    onFailure: (key, reason) => failures.push(`${key}: ${reason}`),
    onProgress() {},
    ...options,
  })
  return { from, source, copier, failures }
}

test('a large key that changes while it is read is read again', async () => {
  const to = new MemoryRedis()
  const { from, source, copier } = await prepare(to, from => from.run('lset large 0 new'))
  expect(await source.hasChanged()).toBe(false)
  await copier.run()
  expect(to.run('lrange large 0 -1')).toEqual(from.run('lrange large 0 -1'))
  expect([to.run('dbsize'), to.run('ttl large'), await source.hasChanged()]).toEqual([2, -1, true])
})

test('a key that keeps changing is named, and one that is deleted is counted', async () => {
  const to = new MemoryRedis()
  const changing = await prepare(to, from => from.run('rpoplpush large large'))
  await changing.copier.run()
  expect(changing.failures).toEqual([expect.stringContaining('large: it kept changing')])
  const { copier } = await prepare(to, from => from.run('del large'), { existing: 'keep' })
  await copier.run()
  expect(copier.counts).toEqual({ copied: 0, replaced: 0, kept: 1, vanished: 1, failed: 0 })
  expect(to.run('keys *')).toEqual(['small'])
})

test('a key that the app creates meanwhile is not overwritten', async () => {
  const to = new MemoryRedis()
  const { copier, failures } = await prepare(to, () => to.run('set large own'))
  await copier.run()
  expect(failures).toEqual([expect.stringContaining('large: the app has created')])
  expect([to.run('get large'), to.run('dbsize')]).toEqual(['own', 2])
})

test('a full app keeps the value that was to be replaced', async () => {
  const to = new MemoryRedis({ appBytes: 400_000 })
  to.run('set large own')
  const { copier } = await prepare(to, undefined, { existing: 'replace' })
  await expect(copier.run()).rejects.toThrow('is full')
  expect([to.run('get large'), to.run('dbsize')]).toEqual(['own', 2])
})

test('the temporary key would expire, and an interrupted copy removes it', async () => {
  const [to, controller] = [new MemoryRedis(), new AbortController()]
  const interrupt = () => {
    expect(to.run('ttl', ...(to.run('keys fnd-copy:*') as string[]))).toBe(1800)
    controller.abort(new Error('interrupted'))
  }
  const { copier } = await prepare(to, interrupt, { signal: controller.signal })
  await expect(copier.run()).rejects.toThrow('interrupted')
  expect(to.run('keys *')).toEqual(['small'])
})

test.each([
  ['this release', true],
  ['0.9.0', false],
])('small keys of a leader of %s arrive with their deadlines', async (_, hasDumps) => {
  const [from, to] = [new MemoryRedis(), new MemoryRedis()]
  const lines = ['set text a px 50000', 'hset hash f v', 'sadd set m', 'zadd scores -inf a 0.1 b']
  for (const line of [...lines, 'rpush list a b', 'xadd stream 1-1 f v']) from.run(line)
  const typed: string[] = []
  const send = sendTo(from, ([name, key = '']) => name === 'TYPE' && typed.push(key))
  const withoutOption = (args: Args) => args.map(arg => arg.replace('FND.DUMPS', 'UNKNOWN'))
  const source = await Source.ofApp(all => send(hasDumps ? all : all.map(withoutOption)), '*')
  const { copier } = await prepare(to, undefined, { source })
  await copier.run()
  for (const key of from.run('keys *') as string[]) {
    for (const name of ['dump', 'pexpiretime'])
      expect(to.run(name, key)).toEqual(from.run(name, key))
  }
  expect([copier.counts.copied, typed.length]).toEqual([6, hasDumps ? 2 : 6])
})

test('replies are read however they are split, and one that is too large is dropped', () => {
  const reader = new ReplyReader()
  const text = `*3\r\n$2\r\n\r\n\r\n*0\r\n*1\r\n$-1\r\n:7\r\n*1\r\n$${2 ** 27}\r\n`
  for (const byte of Buffer.from(text)) reader.feed(Buffer.of(byte))
  const part = Buffer.alloc(2 ** 20)
  for (let count = 0; count < 128; count++) reader.feed(part)
  reader.feed(Buffer.from('\r\n'))
  expect(reader.replies).toEqual([['\r\n', [], [null]], '7', tooLarge])
})

test('the URL of a source', () => {
  expect(parseRedisUrl('rediss://u:p%2F%@[::1]/3')).toEqual({
    host: '::1',
    port: 6379,
    hasTls: true,
    user: 'u',
    password: 'p/%',
    database: 3,
  })
  for (const text of ['dump.rdb', 'http://host', 'redis://host/x', 'redis://host?db=1']) {
    expect(() => parseRedisUrl(text)).toThrow('not the URL')
  }
})

test('an app does not count as unchanged after a flush or a change of leader', async () => {
  let node = openExecutor()
  const send: Send = async commands => {
    const reader = new ReplyReader()
    const replies = node.run('a', ...commands.map(command => command.join(' '))) ?? []
    reader.feed(Buffer.from(replies.join('')))
    return reader.replies
  }
  const source = await Source.ofApp(send, '*')
  expect(await source.hasChanged()).toBe(false)
  node.pass({ apps: new Map([['a', '2']]) })
  expect(await source.hasChanged()).toBeUndefined()
  node = openExecutor({ epoch: 2 })
  expect(await source.hasChanged()).toBeUndefined()
})

test('an export refuses a URL, and does not repeat it', async () => {
  const exported = exportKeys({} as Session, 'shop', 'redis://:secret@host', {})
  await expect(exported).rejects.toThrow(/^the destination must be a file, not a URL$/)
})

test.each([
  ["ERR unknown command 'AUTH', with args beginning with: 'secr'", "ERR unknown command 'AUTH'"],
  ['ERR cannot run AUTH secret', 'ERR cannot run AUTH ***'],
])('the password is removed from %s', async (reply, shown) => {
  using server = Bun.listen({
    hostname: '127.0.0.1',
    port: 0,
    socket: { data: socket => void socket.write(`-${reply}\r\n-NOAUTH\r\n`) },
  })
  const url = parseRedisUrl(`redis://:secret@127.0.0.1:${server.port}`)
  using connection = new RedisConnection(url, { ca: [], rejectUnauthorized: true })
  await expect(connection.logIn()).rejects.toHaveProperty(
    'message',
    `the source refused access: ${shown}`,
  )
})
