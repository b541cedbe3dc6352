/** Commands that copy or delete data say what they leave out, and lose nothing else. */
import { Database } from 'bun:sqlite'
import { expect, test } from 'bun:test'
import { appendFileSync, utimesSync } from 'node:fs'
import { join } from 'node:path'
import { streamOf } from '../../src/base/streams/adapters.ts'
import { parseRedisUrl, RedisConnection } from '../../src/cli/apps/redis-copy/connection.ts'
import { marks } from '../../src/cli/apps/redis-copy/export-file.ts'
import { encodeCommand, textOf } from '../../src/cli/apps/redis-copy/resp.ts'
import { LocalSource } from '../../src/cli/apps/volumes/local-source.ts'
import { encodePayload } from '../../src/redis/dump/payload.ts'
import { Fnd, sharedFnd } from '../e2e/fnd.ts'
import { Ledger, ledgerFiles } from '../volumes/ledger.ts'
import { runOnTerminal } from './terminal.ts'
import { Workspace } from './workspace.ts'

const fnd = sharedFnd()

async function createRedis(user: Workspace, app: string): Promise<RedisConnection> {
  await user.ok(`apps create ${app}`)
  await user.ok(`redis enable ${app}`)
  const url = parseRedisUrl((await user.ok(`redis url ${app}`)).trim())
  const connection = new RedisConnection(url, { ca: [], rejectUnauthorized: true })
  await connection.logIn()
  return connection
}

test('a SQLite file is copied with its log, and an export names its volume', async () => {
  using user = new Workspace(fnd, ledgerFiles)
  const ledger = new Ledger()
  await user.ok('deploy . --app shop --name web --volume data')
  await ledger.write(fnd)
  expect((await user.run('volumes cp shop/web:data/app.db old.db')).stderr).toContain('old.db-wal')
  await new Ledger().write(fnd)
  await user.ok('volumes cp old.db shop/web:data/app.db')
  await ledger.check(fnd)
  using copy = new Database(join(user.dir, 'old.db'))
  expect(copy.query('SELECT id FROM ids').values()).toEqual([[1]])
  expect((await user.run('export out --app shop')).stderr).toContain('volumes cp shop/web:data')
}, 120_000)

test('a database that is written to during its copy replaces nothing', async () => {
  await using own = await Fnd.start()
  using user = new Workspace(own, ledgerFiles)
  const ledger = new Ledger()
  await user.ok('deploy . --app shop --name web --volume data')
  await ledger.write(own)
  using live = new Database(join(user.dir, 'live.db'))
  live.run('CREATE TABLE filler AS SELECT zeroblob(2000000); CREATE TABLE ids AS SELECT 1')
  utimesSync(live.filename, 1, 1)
  const source = new LocalSource(live.filename, 'app.db')
  const tar = async function* () {
    let isWritten = false
    for await (const chunk of source.tar()) {
      if (!isWritten) live.run('DELETE FROM ids')
      isWritten = true
      yield chunk
    }
  }
  const upload = fetch(`${own.url}/fnd/v1/volumes/shop/web/files?path=data/app.db`, {
    method: 'PUT',
    headers: { authorization: `Bearer ${own.token}`, 'content-type': 'application/x-tar' },
    body: streamOf(tar()),
  })
  await expect(upload).rejects.toThrow()
  expect(source.failure?.message).toContain('live.db changed while it was read')
  await ledger.check(own)
}, 120_000)

test('a pipe is refused as the source of a copy, and named if a directory has one', async () => {
  using user = new Workspace(fnd, { 'f.js': 'export default () => 1', 'spool/mail': 'hello' })
  await Bun.$`mkfifo ${join(user.dir, 'spool/pickup')}`
  await user.ok('deploy f.js --app piped --volume data')
  expect(await user.run('volumes cp spool/pickup piped/f:data/pickup')).toMatchObject({
    code: 2,
    stdout: '',
    stderr: expect.stringContaining('cannot copy spool/pickup: it is a pipe'),
  })
  expect(await user.run('volumes cp spool piped/f:data')).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/warning: left out \S*spool\/pickup, which is a pipe/),
  })
  await user.ok('volumes cp piped/f:data back')
  expect(await Bun.file(join(user.dir, 'back/mail')).text()).toBe('hello')
}, 120_000)

test('a file that grows while it is read breaks off its copy', async () => {
  using user = new Workspace(fnd, { 'app.log': 'x'.repeat(4_000_000) })
  const path = join(user.dir, 'app.log')
  const tar = new LocalSource(path, 'app.log').tar()
  await tar.next()
  appendFileSync(path, 'more')
  await expect(Array.fromAsync(tar)).rejects.toThrow('app.log changed while it was read')
})

test('deleting Redis keys needs an answer or --yes', async () => {
  using user = new Workspace(fnd)
  using redis = await createRedis(user, 'asked')
  const addKey = () => redis.send([['SETNX', 'order', '1']])
  const flush = (flags: string, answer: string) =>
    runOnTerminal(fnd, user, `redis flush asked${flags}`, answer)
  await addKey()
  for (const line of ['redis flush asked', 'redis disable asked', 'apps rm asked']) {
    const { code, screen } = await runOnTerminal(fnd, user, line, 'no')
    expect([code, screen], line).toEqual([2, expect.stringMatching(/1 Redis key.*to continue/s)])
    expect(await user.run(`${line} --json`), line).toMatchObject({ code: 2 })
  }
  expect(await addKey()).toEqual(['0'])
  expect(await flush('', 'asked')).toMatchObject({ code: 0, questions: 1 })
  expect(await addKey()).toEqual(['1'])
  expect(await flush(' --yes', 'no')).toMatchObject({ code: 0, questions: 0 })
  expect(await addKey()).toEqual(['1'])
  expect(await user.run('apps rm asked --yes')).toEqual({
    code: 0,
    stdout: 'deleted app asked\n',
    stderr: 'deleted with it: 1 Redis key\n',
  })
}, 120_000)

test('an export can be imported, and a large dump restored', async () => {
  using user = new Workspace(fnd)
  using source = await createRedis(user, 'source')
  using target = await createRedis(user, 'target')
  const items = ['a', 'b', '\xff'].map(byte => byte.repeat(600_000))
  await source.send([
    ['SET', 'small\xff', '\r\n\0', 'EX', '9000'],
    ['RPUSH', 'list', ...items],
    ['EXPIRE', 'list', '9000'],
    ...items.map(item => ['XADD', 'stream', '*', 'field', item]),
    ['XGROUP', 'CREATE', 'stream', 'group', '0'],
    ['XREADGROUP', 'GROUP', 'group', 'reader', 'COUNT', '1', 'STREAMS', 'stream', '>'],
  ])
  const reads = [
    'GET small\xff',
    'PEXPIRETIME small\xff',
    'DUMP list',
    'PEXPIRETIME list',
    'XRANGE stream - +',
    'XPENDING stream group',
    'DBSIZE',
  ].map(line => line.split(' '))
  const isCopied = async () => Bun.deepEquals(await target.send(reads), await source.send(reads))
  await user.ok('redis export source keys')
  const exported = await Bun.file(join(user.dir, 'keys')).bytes()
  const start = encodeCommand(['ECHO', marks.start]).length
  const end = -encodeCommand(['ECHO', marks.end]).length
  user.write({
    cut: exported.subarray(0, -5),
    cutAfterKey: exported.subarray(0, end),
    ofEarlierRelease: exported.subarray(start, end),
    other: encodeCommand(['FLUSHDB']),
  })
  for (const file of ['cut', 'cutAfterKey', 'other'])
    expect(await user.fails(`redis import target ${file}`)).toContain('not a whole file')
  expect(await user.json('redis import target ofEarlierRelease --match l*')).toMatchObject({
    copied: 1,
  })
  expect(await user.fails('redis import target keys')).toContain('already has 1 key')
  expect(await user.json('redis import target keys --keep-existing')).toMatchObject({ kept: 1 })
  expect(await isCopied()).toBe(true)
  await target.send([['LPOP', 'list']])
  const replaced = await user.json('redis import target - --replace', { stdin: exported })
  expect(replaced).toMatchObject({ copied: 3, replaced: 3 })
  expect(await isCopied()).toBe(true)

  const [dump] = await source.send([['DUMP', 'list']])
  const tooLarge = encodePayload({ type: 'string', items: [items.join('')] })
  const [, length, refusal] = await target.send([
    ['RESTORE', 'restored', '0', textOf(dump)],
    ['LLEN', 'restored'],
    ['RESTORE', 'string', '0', tooLarge],
  ])
  expect(length).toBe('3')
  expect(refusal).toBeInstanceOf(Error)
}, 120_000)

test('a dump may be larger than other commands, and the largest entries are exported', async () => {
  using user = new Workspace(fnd)
  using redis = await createRedis(user, 'large')
  const addEntry = `local fields = {}
    for at = 1, tonumber(ARGV[1]) do fields[at] = string.rep('x', 1000000) end
    redis.call('XADD', 'stream', '*', unpack(fields))`
  const added = await redis.send(['6', '6', '6', '10'].map(count => ['EVAL', addEntry, '0', count]))
  expect(String(added.at(-1))).toContain('writes an entry of over')
  const [dump] = await redis.send([['DUMP', 'stream']])
  expect(textOf(dump).length).toBeGreaterThan(16 * 2 ** 20)
  const restore = ['RESTORE', 'stream', '0', textOf(dump), 'REPLACE']
  expect(await redis.send([['MULTI'], restore, ['EXEC']])).toEqual(['OK', 'QUEUED', ['OK']])
  await user.ok('redis export large keys')
  expect(await user.json('redis import large keys --replace')).toMatchObject({ replaced: 1 })
  const [after] = await redis.send([['DUMP', 'stream']])
  expect(after === dump).toBe(true)
}, 120_000)
