/** Damaged rows in the real files of one node: found, refused, and dropped by a recovery. */
import { Database } from 'bun:sqlite'
import { afterAll, afterEach, expect, setDefaultTimeout, test } from 'bun:test'
import { cpSync, existsSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { inspectData, recoverData } from '../../../src/backup/offline.ts'
import { DamagedStateError } from '../../../src/store/damage/damage.ts'
import { FileTrust } from '../../../src/store/disk/verified-reads.ts'
import { toBuffer } from '../../../src/store/redis/codec.ts'
import { encodeEffect, encodeRedisEntry, noBatch } from '../../../src/store/redis/entry.ts'
import { LmdbRedis } from '../../../src/store/redis/lmdb.ts'
import { openStore, type Store } from '../../../src/store/replica.ts'
import { checkCommand } from '../../../src/store/state/kinds/comparison.ts'
import { aCall, anEnd, limits, openQueueing } from '../queue/calls.ts'
import { aFn, allCommands, anApp, aToken, aTrigger, temporaryDir } from '../sample.ts'
import { flip } from './flip.ts'

setDefaultTimeout(120_000)

// The offline commands replace the umask of the process, which other files share.
const umask = process.umask()
afterEach(() => void process.umask(umask))

const damaged = expect.objectContaining({ code: 'data-damaged' })
const page = { after: '', limit: 10 }
const update = { type: 'fn.update', id: 'f', atMs: 2, patch: { memoryMb: 64 } } as const
const redisKey = (at: number) => `\x01key-${String(at).padStart(4, '0')}`

async function putRedisRows(store: Store, rows: readonly [string, string | undefined][]) {
  const begin = encodeRedisEntry({ type: 'begin', leader: 1, failed: noBatch })
  const { index: epoch } = await store.group.propose(toBuffer(begin))
  const effects = rows.map(([key, value]) => encodeEffect(key, value)).join('')
  const pass = { epoch, sequence: 1, nowMs: 1, isDeletion: false, effects, parcels: [] }
  await store.group.propose(toBuffer(encodeRedisEntry({ type: 'pass', ...pass })))
}

async function writeRows(dataDir: string): Promise<void> {
  await using store = await openQueueing(dataDir)
  const { state, queue } = store
  await state.proposeLocally({ type: 'app.create', app: anApp('a', { config: { A: 'APP-1' } }) })
  for (const id of ['f', 'g']) {
    const fn = aFn(id, 'a', { config: { V: `CONFIG-${id}` } })
    await state.proposeLocally({ type: 'fn.create', fn })
    await state.proposeLocally({
      type: 'trigger.create',
      trigger: aTrigger(id, 'a', id, { source: `/${id}` }),
    })
  }
  await state.proposeLocally({ type: 'token.create', token: { ...aToken, name: 'TOKEN-1' } })
  const calls = ['one', 'two', 'three', 'done', 'failed'].map((id, at) =>
    aCall(id, { orderKey: at < 3 ? 'order' : '' }),
  )
  await queue.propose({ type: 'keep', atMs: 1, limits, calls })
  const ends = [anEnd('done'), anEnd('failed', { outcome: 'failed' })]
  await queue.propose({ type: 'end', atMs: 2, limits, ends })
  const rows = Array.from({ length: 2000 }, (_, at): [string, string] => [
    redisKey(at),
    `value-${at}.`,
  ])
  await putRedisRows(store, [
    ...rows,
    ['\x01long', 'long-value'.padEnd(20_000, '.')],
    ['\x01n', ''],
    ['\0sa', '\x01\x01'],
  ])
}

const sample = temporaryDir()
await writeRows(sample.path)
afterAll(() => sample[Symbol.dispose]())

function fill(dataDir: string): void {
  cpSync(sample.path, dataDir, { recursive: true })
}

async function namesOfDamage(store: Store): Promise<string[]> {
  return ((await store.scrubber.run('comparison'))?.damage ?? []).map(({ name }) => name)
}

function runSql(dataDir: string, sql: string): void {
  using db = new Database(join(dataDir, 'store/state.db'))
  db.run(sql)
}

test('no command leaves a row without its checksum', async () => {
  using dir = temporaryDir()
  await using store = await openQueueing(dir.path)
  for (const command of [...allCommands, ...allCommands]) {
    if (command.type.startsWith('cluster.')) continue
    await store.state.proposeLocally(command)
    store.machine.settle()
    expect([command.type, await namesOfDamage(store)]).toEqual([command.type, []])
  }
})

test('the hash depends on the rows at the check, and not on which are on disk', async () => {
  using dir = temporaryDir()
  fill(dir.path)
  await using store = await openQueueing(dir.path)
  const hash = async () => (await store.scrubber.run('comparison'))?.hash
  const hashes = [await hash()]
  for (const change of [
    () => store.state.proposeLocally({ type: 'fn.delete', id: 'g' }),
    () => store.queue.propose({ type: 'drop', atMs: 3, ids: ['done'] }),
    () =>
      putRedisRows(store, [
        [redisKey(1), undefined],
        [redisKey(2), 'other'],
      ]),
  ]) {
    await change()
    const inMemory = await hash()
    await new Promise(resolve => store.machine.flush(resolve))
    expect(await hash()).toBe(inMemory as string)
    hashes.push(inMemory)
  }
  expect(new Set(hashes).size).toBe(4)

  const atCheck = Promise.withResolvers<string | undefined>()
  store.checked.onCheck = () => atCheck.resolve(hash())
  const [, later] = await Promise.all([
    store.state.proposeLocally(checkCommand),
    store.state.proposeLocally({ type: 'fn.delete', id: 'f' }),
  ])
  expect([await atCheck.promise, later.outcome.ok]).toEqual([hashes.at(-1), true])

  store.redis.db.rebase(store.machine.appliedIndex + 1)
  expect(await hash()).toBeUndefined()
})

test('damaged and lost rows of the state are refused, until a recovery drops them', async () => {
  using dir = temporaryDir()
  fill(dir.path)
  flip(dir.path, 'state.db', 'CONFIG-f')
  runSql(
    dir.path,
    "UPDATE tokens SET role = 'admin', app = 'x'; DELETE FROM triggers WHERE id = 'g'",
  )
  {
    await using store = await openQueueing(dir.path)
    const { state, quarantine } = store
    expect(store.scrubber.damage.map(({ name }) => name)).toEqual([
      'function app-a/fn-f (row ["f"] of the table fns in state.db)',
      'app app-a (row ["f",1] of the table release_objects in state.db)',
      `row ["${aToken.id}"] of the table tokens in state.db`,
      'row ["g"] of the table triggers in state.db',
    ])
    expect(() => quarantine.throwIfDamaged('a', 'f')).toThrow(damaged)
    expect(() => state.fns({ appId: 'a', name: 'fn-f' }, page)).toThrow(damaged)
    expect(state.fns({ appId: 'a' }, { after: '', limit: 1 })).toMatchObject([{ id: 'g' }])
    expect([state.fn('g')?.config, state.tokens()]).toEqual([{ V: 'CONFIG-g' }, []])
    await expect(store.snapshots.take()).rejects.toThrow(damaged)
    // An update must not make the rest of the row count as intact.
    await expect(state.proposeLocally(update)).rejects.toThrow(damaged)
    store.machine.settle()
    expect(await namesOfDamage(store)).toHaveLength(4)
  }
  flip(dir.path, 'state.db', 'APP-1')
  await recoverData(dir.path)
  await using store = await openQueueing(dir.path)
  expect(await namesOfDamage(store)).toEqual([])
  expect(store.state.fns({ appId: 'a' }, page).map(({ id }) => id)).toEqual(['g'])
  expect([store.state.app('a')?.config, store.state.trigger('f')]).toEqual([{}, undefined])
})

test('a row that is damaged while the node runs reaches no reader and no route', async () => {
  using dir = temporaryDir()
  fill(dir.path)
  await using store = await openQueueing(dir.path)
  const { state, quarantine, routes } = store
  store.machine.settle()
  runSql(
    dir.path,
    `UPDATE apps SET config = '{"A":"WRONG"}'; UPDATE tokens SET role = 'admin', app = 'x';
     UPDATE fns SET config = '{"V":"WRONG"}' WHERE id = 'f'`,
  )
  expect([state.apps({}, page), state.tokens()]).toEqual([[], []])
  expect(store.scrubber.hasNewDamage).toBe(true)
  await expect(state.proposeLocally(update)).rejects.toThrow(/function app-a\/fn-f/)
  expect(routes.fnById('f')?.fn.config).toEqual({ V: 'CONFIG-f' })
  expect(() => quarantine.throwIfDamaged('', 'f')).toThrow(damaged)
  expect(await namesOfDamage(store)).toHaveLength(3)
})

test('a node does not start with a damaged row that it cannot do without', async () => {
  using dir = temporaryDir()
  fill(dir.path)
  runSql(dir.path, 'UPDATE meta SET next_node_id = 9')
  await expect(openQueueing(dir.path)).rejects.toThrow(/table meta in state.db.*fnd restore/)
  await expect(recoverData(dir.path)).rejects.toThrow(/table meta in state.db.*fnd restore/)
})

test('rows that a release without checksums has changed are not damaged', async () => {
  using dir = temporaryDir()
  fill(dir.path)
  runSql(dir.path, "UPDATE row_sums SET sum = sum - 1 WHERE tbl = ''; UPDATE fns SET timeout_s = 1")
  await using store = await openQueueing(dir.path)
  expect([await namesOfDamage(store), store.state.fn('f')?.timeoutS]).toEqual([[], 1])
})

test('a damaged call is refused, and a recovery rebuilds the indexes without it', async () => {
  using dir = temporaryDir()
  fill(dir.path)
  flip(dir.path, 'queue.mdb', 'body of one')
  flip(dir.path, 'queue.mdb', 'answer to done')
  {
    await using store = await openQueueing(dir.path)
    const { queue } = store
    expect(() => queue.request('one')).toThrow(damaged)
    expect(store.scrubber.hasNewDamage).toBe(true)
    expect(await namesOfDamage(store)).toEqual(['row adone of queue.mdb', 'row qone of queue.mdb'])
    await expect(queue.propose({ type: 'drop', atMs: 3, ids: ['done'] })).rejects.toThrow(damaged)
    await queue.propose({ type: 'keep', atMs: 4, limits, calls: [aCall('new')] })
    expect(queue.due('f', 9, 1).map(({ id }) => id)).toEqual(['new'])
  }
  await recoverData(dir.path)
  await using store = await openQueueing(dir.path)
  const { queue } = store
  expect(await namesOfDamage(store)).toEqual([])
  expect(queue.due('f', 9, 9).map(({ id }) => id)).toEqual(['two', 'new'])
  expect(queue.totals).toMatchObject({ waiting: 3, failed: 1, done: 1 })
  await queue.propose({
    type: 'end',
    atMs: 5,
    limits,
    ends: ['two', 'three', 'new'].map(id => anEnd(id)),
  })
  await queue.propose({ type: 'sweep', atMs: 1e9 })
  expect(queue.totals).toMatchObject({ waiting: 0, failed: 0, done: 0, bytes: 0, doneBytes: 0 })
  expect([...queue.callIds(), ...queue.functions()]).toEqual([])
})

test("a recovery rebuilds the visitors' share without a damaged call", async () => {
  using dir = temporaryDir()
  const visitors = (...ids: string[]) => ({
    type: 'keep' as const,
    atMs: 1,
    limits: { ...limits, waitingMax: 16 },
    calls: ids.map(id => aCall(id, { share: 'visitor:a', orderKey: 'k' })),
  })
  {
    await using store = await openQueueing(dir.path)
    await store.queue.propose(visitors('one', 'two'))
  }
  flip(dir.path, 'queue.mdb', 'body of one')
  await recoverData(dir.path)
  await using store = await openQueueing(dir.path)
  const { queue } = store
  expect((await queue.propose(visitors('three'))).result).toMatchObject({ ok: true })
  expect((await queue.propose(visitors('four'))).result).toMatchObject({
    reason: 'share-calls-full',
  })
  expect(queue.due('f', 9, 9).map(({ id }) => id)).toEqual(['two'])
})

test('a damaged Redis key neither vanishes nor hides another', async () => {
  using dir = temporaryDir()
  fill(dir.path)
  const path = join(dir.path, 'store/redis.mdb')
  const good = readFileSync(path)
  for (let at = 100; at < 2000; at += 47) {
    writeFileSync(path, good)
    flip(dir.path, 'redis.mdb', redisKey(at), 1 << (at % 7))
    const rows = new LmdbRedis(path, true, { trust: new FileTrust() })
    const isWrong = (near: number): boolean => {
      try {
        return rows.get(redisKey(near)) !== `value-${near}.`
      } catch (error) {
        return (error as { code?: string }).code !== 'data-damaged'
      }
    }
    expect(Array.from({ length: 2000 }, (_, near) => near).filter(isWrong)).toEqual([])
    expect([rows.get(redisKey(0)), rows.get('\x01absent')]).toEqual(['value-0.', undefined])
    await rows.close()
  }
  for (const at of [1000, 1004, 1009]) {
    writeFileSync(path, good)
    flip(dir.path, 'redis.mdb', redisKey(at), at === 1000 ? 16 : 64)
    const rows = new LmdbRedis(path, true)
    const read = (from: number, isReverse: boolean) =>
      Array.from(rows.keys(redisKey(from), `${redisKey(from + 9)}\0`, isReverse), key =>
        rows.get(key),
      )
    for (const isReverse of [false, true]) {
      expect(() => read(1000, isReverse)).toThrow(damaged)
      expect(read(10, isReverse)).toHaveLength(10)
    }
    await rows.close()
  }
})

test('the scrub finds damaged Redis rows, which a recovery drops, and lost pages', async () => {
  using dir = temporaryDir()
  fill(dir.path)
  flip(dir.path, 'redis.mdb', 'value-7.')
  flip(dir.path, 'redis.mdb', 'long-value')
  flip(dir.path, 'redis.mdb', redisKey(20))
  {
    await using store = await openQueueing(dir.path)
    const keys = ['key-0007', 'key-0028', 'long']
    const names = keys.map(key => `Redis data of app app-a (row \\x01${key} of redis.mdb)`)
    expect(await namesOfDamage(store)).toEqual(names)
  }
  await recoverData(dir.path)
  {
    await using store = await openQueueing(dir.path)
    expect(await namesOfDamage(store)).toEqual([])
    const values = [7, 20, 28].map(at => store.redis.db.get(redisKey(at)))
    expect(values).toEqual([undefined, undefined, 'value-28.'])
  }
  const path = join(dir.path, 'store/redis.mdb')
  const bytes = readFileSync(path)
  const start = bytes.indexOf('value-1000.') & ~4095
  await using store = await openQueueing(dir.path)
  writeFileSync(path, readFileSync(path).fill(0, start, start + 4096), { flag: 'r+' })
  expect(await namesOfDamage(store)).toEqual(['redis.mdb'])
  expect(() => store.redis.db.get(redisKey(1000))).toThrow(damaged)
})

/** Zeroes the pages that hold the word. */
function wipePages(dataDir: string, file: string, word: string): void {
  const path = join(dataDir, 'store', file)
  const bytes = readFileSync(path)
  for (let at = bytes.indexOf(word); at >= 0; at = bytes.indexOf(word)) {
    bytes.fill(0, at & ~4095, (at & ~4095) + 4096)
  }
  writeFileSync(path, bytes)
}

async function contentsOf(dataDir: string) {
  await using store = await openQueueing(dataDir)
  expect([await namesOfDamage(store), store.state.fn('f')?.id]).toEqual([[], 'f'])
  const keys = Array.from({ length: 2000 }, (_, at) => store.redis.db.get(redisKey(at)))
  return { calls: [...store.queue.callIds()].length, keys: keys.filter(Boolean).length }
}

test('a recovery rebuilds damaged pages from the log while that is whole', async () => {
  using dir = temporaryDir()
  fill(dir.path)
  wipePages(dir.path, 'redis.mdb', 'value-1000.')
  wipePages(dir.path, 'queue.mdb', 'body of one')
  await expect(openQueueing(dir.path)).rejects.toThrow(/queue.mdb is damaged \(.*?\)\. To go on/)
  const rebuilt = expect.stringContaining('without loss')
  expect((await inspectData(dir.path)).damaged).toEqual([rebuilt, rebuilt])
  await recoverData(dir.path)
  expect(await contentsOf(dir.path)).toEqual({ calls: 5, keys: 2000 })
})

test('a recovery names the loss of pages or of a file, and keeps the rest', async () => {
  using dir = temporaryDir()
  const [good, copy] = [join(dir.path, 'good'), join(dir.path, 'copy')]
  fill(good)
  await recoverData(good)
  {
    // With this entry in the log, a replay makes an emptied file look used.
    await using store = await openQueueing(good)
    await putRedisRows(store, [])
  }
  const recoverFrom = async (name: string, damage: (path: string) => void) => {
    rmSync(copy, { recursive: true, force: true })
    cpSync(good, copy, { recursive: true })
    damage(join(copy, 'store', name))
    for (const _ of ['first start', 'second start']) {
      await expect(openQueueing(copy)).rejects.toThrow(new RegExp(`${name} is .*fnd recover`))
    }
    const { damaged: names } = await inspectData(copy)
    await recoverData(copy)
    return { names, ...(await contentsOf(copy)) }
  }
  for (const damage of [rmSync, truncateSync, (path: string) => truncateSync(path, 8192)]) {
    const [redis, queue] = [
      await recoverFrom('redis.mdb', damage),
      await recoverFrom('queue.mdb', damage),
    ]
    expect(redis).toEqual({ names: ['all Redis keys (redis.mdb)'], calls: 5, keys: 0 })
    expect(queue).toEqual({ names: ['all queued calls (queue.mdb)'], calls: 0, keys: 2000 })
  }
  const some = await recoverFrom('redis.mdb', () => wipePages(copy, 'redis.mdb', 'value-1000.'))
  expect(some.names).toEqual([
    `${2000 - some.keys} of the 2004 rows of redis.mdb`,
    'Redis data of app app-a (some of its keys or their members)',
  ])
  expect(some.keys).toBeGreaterThan(1800)
  expect(existsSync(join(copy, 'store/redis.mdb.damaged'))).toBe(true)
  const all = await recoverFrom('redis.mdb', () => wipePages(copy, 'redis.mdb', 'value-1999.'))
  expect([all.names.at(-1), all.keys]).toEqual(['Redis data of app app-a (all of its keys)', 0])
})

test('after an unfinished start, all pages of a large file are checked', async () => {
  using dir = temporaryDir()
  fill(dir.path)
  {
    await using store = await openQueueing(dir.path)
    const row = (at: number): [string, string] => [redisKey(at), `wide-${at}.`.padEnd(1000)]
    await putRedisRows(
      store,
      Array.from({ length: 1000 }, (_, at) => row(at)),
    )
  }
  const path = join(dir.path, 'store/redis.mdb')
  const bytes = readFileSync(path)
  const start = bytes.indexOf('wide-990.') & ~4095
  writeFileSync(path, bytes.fill(255, start + 24, start + 26))
  const open = (mayHaveCrashed: boolean) =>
    openStore({ dataDir: dir.path, onFatal: () => undefined, mayHaveCrashed: () => mayHaveCrashed })
  await (await open(false))[Symbol.asyncDispose]()
  await expect(open(true)).rejects.toBeInstanceOf(DamagedStateError)
})

test('a recovery names every row that it drops, however many', async () => {
  using dir = temporaryDir()
  fill(dir.path)
  // The values 19, 190 to 199, and 1900 to 1999.
  flip(dir.path, 'redis.mdb', 'value-19')
  flip(dir.path, 'state.db', 'CONFIG-f')
  const names = (await inspectData(dir.path)).damaged
  expect(names.filter(name => name.includes('redis.mdb'))).toHaveLength(111)
  expect(names.filter(name => name.includes('table releases '))).toHaveLength(4)
  expect(names.filter(name => /state\.db/.test(name) && !/table release/.test(name))).toEqual([
    'function app-a/fn-f (row ["f"] of the table fns in state.db)',
    'function app-a/fn-f (row ["f"] of the table triggers in state.db), which depends on a damaged row',
  ])
})

async function fillVolume(dataDir: string, isFrequent = false): Promise<void> {
  await using store = await openQueueing(dataDir)
  const { state } = store
  const changing = { type: 'volume.change', id: 'v' } as const
  await state.proposeLocally({ type: 'volume.create', id: 'v', name: 'a/f', home: 1 })
  await state.proposeLocally({ ...changing, revision: 0, change: { do: 'open' } })
  for (const number of [1, 2]) {
    const root = `pack${number}`
    const sizes = { sizes: {}, copiedBytes: 0, pauseMs: 0 }
    const snapshot = { number, atMs: 1, reason: 'manual', root, isFrequent, ...sizes } as const
    const change = { do: 'snapshot', snapshot, packs: { [root]: 1 }, drops: [] } as const
    await state.proposeLocally({ ...changing, revision: number, change })
  }
}

test('a recovery keeps the packs of frequent snapshots that share a row', async () => {
  using dir = temporaryDir()
  await fillVolume(dir.path, true)
  runSql(dir.path, "UPDATE volume_packs SET hash = 'flipped' WHERE hash = 'pack1'")
  await recoverData(dir.path)
  await using store = await openQueueing(dir.path)
  expect(store.state.volumeSnapshots('v')).toMatchObject([{ number: 2, earlier: [{ number: 1 }] }])
  expect(store.state.volumePacks()).toEqual(['pack1', 'pack2'])
})

test.each([
  [1, 2],
  [2, 1],
])('the damaged snapshot %d of a volume costs only itself', async (lost, kept) => {
  using dir = temporaryDir()
  await fillVolume(dir.path)
  runSql(dir.path, `UPDATE volume_snapshots SET record = '{' WHERE number = ${lost}`)
  runSql(dir.path, `UPDATE volume_packs SET hash = 'flipped' WHERE hash = 'pack${kept}'`)
  {
    await using store = await openQueueing(dir.path)
    expect(store.state.volumeSnapshots('v')).toMatchObject([{ number: kept }])
  }
  await recoverData(dir.path)
  await using store = await openQueueing(dir.path)
  expect(await namesOfDamage(store)).toEqual([])
  expect(store.state.volumes()).toMatchObject([{ last: { number: kept, root: `pack${kept}` } }])
  expect(store.state.volumePacks()).toEqual([`pack${kept}`])
})

test('the damaged row of a volume needs a recovery, which keeps its files', async () => {
  using dir = temporaryDir()
  await fillVolume(dir.path)
  runSql(dir.path, "UPDATE volumes SET record = '{'")
  await expect(openQueueing(dir.path)).rejects.toThrow(/volume a\/f.*fnd recover/)
  expect((await inspectData(dir.path)).damaged).toHaveLength(3)
  await recoverData(dir.path)
  await using store = await openQueueing(dir.path)
  expect([store.state.volumes(), store.state.isVolumeDeleted('v')]).toEqual([[], false])
})
