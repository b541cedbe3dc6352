/** Sessions on one node's real store, with the executor in its thread. */
import { expect, setDefaultTimeout, spyOn, test } from 'bun:test'
import { copyFileSync, existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import type { Channels } from '../../../src/cluster/link/channels.ts'
import { openRedisKeys } from '../../../src/redis/replication/open.ts'
import { hasSpacesKey } from '../../../src/redis/replication/rows/spaces.ts'
import { toBuffer } from '../../../src/store/redis/codec.ts'
import {
  encodeEffect,
  encodeRedisEntry,
  noBatch,
  type RedisEntry,
} from '../../../src/store/redis/entry.ts'
import { LmdbRedis } from '../../../src/store/redis/lmdb.ts'
import { openStore } from '../../../src/store/replica.ts'
import { describeBackup, exportBackup } from '../../../src/store/snapshot/backup.ts'
import { recoverStore } from '../../../src/store/snapshot/recover.ts'
import { restoreBackup } from '../../../src/store/snapshot/restore.ts'
import { aCall, openQueueing, limits as queueLimits } from '../../store/queue/calls.ts'
import { temporaryDir } from '../../store/sample.ts'
import { until } from '../../until.ts'

setDefaultTimeout(120_000)

const mib = 1024 * 1024
const limits = {
  appBytes: 64 * mib,
  valueBytes: mib,
  scriptSteps: 1e12,
  scriptMemoryBytes: 8 * mib,
}
const ok = '+OK\r\n'
const bulk = (text: string) => `$${text.length}\r\n${text}\r\n`

async function openNode(dataDir: string, apps = new Map([['a', '1']])) {
  const store = await openQueueing(dataDir)
  const disk = { hasRoom: true }
  const published: string[] = []
  const faults: unknown[] = []
  const hooks = { onCount: () => {} }
  const keys = openRedisKeys({
    isUpgradePending: () => false,
    store: { ...store, spareBytes: () => (disk.hasRoom ? 2 ** 30 : -1) },
    peers: { channels: {} as Channels },
    runTask: (_appId, task) => task(),
    hasRoom: () => true,
    whenRoom: (_appId, run) => void setImmediate(run),
    onFault: (_cause, operation, appId) => faults.push([operation, appId]),
    limits,
    apps: () => apps,
    publish: (_appId, _channel, message) => published.push(message),
    countSubscribers: () => {
      hooks.onCount()
      return 7
    },
  })
  /** An array is a transaction. */
  const connect = (appId = 'a') => {
    const session = keys.session(appId)
    const run = async (...given: (string | string[])[]) => {
      const requests = given.map(one =>
        typeof one === 'string'
          ? { command: one.split(' ') }
          : { transaction: one.map(command => command.split(' ')) },
      )
      const replies: string[] = []
      while (replies.length < requests.length) {
        replies.push(...(await session.execute(requests.slice(replies.length), 2)))
      }
      return replies
    }
    return { run, close: () => session.close() }
  }
  const dispose = async () => {
    await keys[Symbol.asyncDispose]()
    await store[Symbol.asyncDispose]()
  }
  const { run } = connect()
  return {
    store,
    keys,
    apps,
    disk,
    hooks,
    published,
    faults,
    connect,
    run,
    [Symbol.asyncDispose]: dispose,
  }
}

test('waiters, watches, messages and bounds', async () => {
  using dir = temporaryDir()
  await using node = await openNode(dir.path)
  const { run, connect } = node

  // Waiters are served in order, after the whole transaction, and not once they have left.
  const [first, gone, second] = [connect(), connect(), connect()]
  const waits = [first, gone, second].map(one => one.run('BLPOP l 0').catch(() => 'closed'))
  await run('SET l-is-untouched 1')
  gone.close()
  await run('SET l wrong-type', 'DEL l')
  expect(await run(['RPUSH l x y z', 'LLEN l'], 'LLEN l')).toEqual(['*2\r\n:3\r\n:3\r\n', ':1\r\n'])
  const popped = (element: string) => [`*2\r\n${bulk('l')}${bulk(element)}`]
  expect(await Promise.all(waits)).toEqual([popped('x'), 'closed', popped('y')])
  expect(await run('INCR n', 'BLPOP none 0.01', 'INCR n')).toEqual([':1\r\n', '*-1\r\n', ':2\r\n'])

  // A watch trips on a write of the same value, and on a key that came and went.
  for (const [key, writes] of [
    ['n', ['SET n 2']],
    ['new', ['SET new 1', 'DEL new']],
  ] as const) {
    await first.run(`WATCH ${key}`)
    await run(...writes)
    expect(await first.run(['GET n'], ['GET n'])).toEqual(['*-1\r\n', `*1\r\n${bulk('2')}`])
  }
  await first.run('WATCH n', 'UNWATCH')
  await run('SET n 2')
  expect(await first.run(['GET n'])).toEqual([`*1\r\n${bulk('2')}`])

  // A request that is too large leaves neither rows nor messages; a pipeline may be any size.
  const sets = Array.from({ length: 9 }, (_, at) => `SET big${at} ${'x'.repeat(mib)}`)
  const tooMany = `MGET${' big0'.repeat(65)}`
  const [refused, exists] = await run(['PUBLISH c lost', ...sets, tooMany], 'EXISTS big0')
  expect([refused, exists]).toEqual([expect.stringContaining('exceeds 64 MiB'), ':0\r\n'])
  const names = sets.map((_, at) => `big${at}`).join(' ')
  const replies = await run(...sets, 'INCR n', `MGET ${names}`, ['PUBLISH c kept'])
  expect(replies.slice(0, 10)).toEqual([...sets.map(() => ok), ':3\r\n'])
  expect(replies[10]?.length).toBeGreaterThan(9 * mib)
  const [long] = await run(['PUBLISH c long', 'SET n 3', `MGET ${names}`])
  expect(long === `*3\r\n:7\r\n${ok}${replies[10]}`).toBe(true)
  expect([replies[11], node.published]).toEqual(['*1\r\n:7\r\n', ['kept', 'long']])

  // A full disk refuses only what adds data.
  node.disk.hasRoom = false
  const [added, ...others] = await run('SET more 1', 'GET n', `DEL ${names}`)
  expect(added).toMatch(/^-OOM .* disk is full/)
  expect(others).toEqual([bulk('3'), ':9\r\n'])
})

test('an entry is void unless it continues the current epoch', async () => {
  using dir = temporaryDir()
  await using store = await openQueueing(dir.path)
  const propose = (entry: RedisEntry) => store.group.propose(toBuffer(encodeRedisEntry(entry)))
  const begin = async () => (await propose({ type: 'begin', leader: 1, failed: noBatch })).index
  const [old, current] = [await begin(), await begin()]
  for (const [epoch, sequence, value] of [
    [old, 1, undefined],
    [current, 2, undefined],
    [current, 1, 'v'],
  ] as const) {
    const effects = encodeEffect('k', 'v')
    const pass = { epoch, sequence, effects, nowMs: 1, isDeletion: false, parcels: [] }
    const { result } = await propose({ type: 'pass', ...pass })
    expect([result, store.redis.db.get('k')]).toEqual([value !== undefined, value])
  }
})

test('a runaway script leaves the event loop free, and a dead thread is replaced', async () => {
  using dir = temporaryDir()
  const posts = spyOn(Worker.prototype, 'postMessage')
  try {
    await using node = await openNode(dir.path)
    await node.run('SET n 1')
    const thread = posts.mock.contexts.at(-1) as Worker
    const isRunning = new Promise<void>(resolve => {
      node.hooks.onCount = resolve
    })
    const script = "redis.call('incr','n');redis.call('publish','c','m');while(true)do\nend"
    const runaway = node.run(`EVAL ${script} 0`)
    await isRunning
    const other = node.connect().run('INCR n')
    await node.store.group.propose(new Uint8Array())
    thread.terminate()
    expect(await runaway).toEqual([expect.stringContaining('stopped the executor')])
    expect([await other, node.published]).toEqual([[':2\r\n'], []])
    expect(node.faults).toEqual([
      ['Redis executor', undefined],
      ['Redis command', 'a'],
    ])
  } finally {
    posts.mockRestore()
  }
})

test('a long request whose thread dies changes nothing, and other apps run beside it', async () => {
  using dir = temporaryDir()
  const posts = spyOn(Worker.prototype, 'postMessage')
  try {
    await using node = await openNode(dir.path, new Map(Object.entries({ a: '1', b: '1' })))
    const isRunning = new Promise<void>(resolve => {
      node.hooks.onCount = resolve
    })
    const long = node.run([
      'SADD s m',
      'SRANDMEMBER s -40000',
      'PUBLISH c m',
      'EVAL while(true)do\nend 0',
    ])
    await isRunning
    expect(await node.connect('b').run('INCR n')).toEqual([':1\r\n'])
    const at = posts.mock.calls.findLastIndex(([message]) => message.request !== undefined)
    const thread = posts.mock.contexts[at] as Worker
    thread.terminate()
    expect(await long).toEqual([expect.stringContaining('changed nothing')])
    expect([await node.run('DBSIZE'), node.faults]).toEqual([[':0\r\n'], [['Redis command', 'a']]])
  } finally {
    posts.mockRestore()
  }
})

test('expired keys and abandoned apps leave no rows, and an unused node has no file', async () => {
  using dir = temporaryDir()
  await using node = await openNode(dir.path, new Map())
  const { store, keys, apps, run } = node
  await store.group.propose(new Uint8Array())
  await using _ = await store.snapshots.take()
  expect(existsSync(store.redis.path)).toBe(false)

  apps.set('a', '1').set('b', '1')
  keys.appsChanged()
  await run(...Array.from({ length: 600 }, (_, at) => `SET k${at} v`))
  expect(await node.connect('b').run('EXISTS k1', 'SET k1 b')).toEqual([':0\r\n', ok])
  const bytes = keys.usedBytes('a')
  await run(`SET brief ${'x'.repeat(1000)} PX 1`)
  await until(() => keys.usedBytes('a') === bytes, 'the sweep removes the expired key')

  apps.set('a', '2')
  keys.appsChanged()
  expect(await run('DBSIZE', 'SET k1 new')).toEqual([':0\r\n', ok])
  expect(await node.connect('b').run('GET k1')).toEqual([bulk('b')])
  apps.clear()
  keys.appsChanged()
  await until(() => store.redis.db.get(hasSpacesKey) === undefined, 'the rows are removed')
  await store.redis.waitUntilDurable()
  const file = new LmdbRedis(store.redis.path, true)
  expect([...file.keys('\0', '\xff', false)]).toEqual(['\0'])
  await file.close()
})

test('a snapshot, a backup and a recovery have the keys, beside the queue', async () => {
  using dir = temporaryDir()
  const pathOf = (name: string) => join(dir.path, name)
  const identity = { clusterId: 'anew', uuid: 'u' }
  {
    await using node = await openNode(pathOf('first'))
    const { store } = node
    await store.queue.propose({ type: 'keep', atMs: 1, limits: queueLimits, calls: [aCall('c')] })
    await node.run('SET n 41')
    await using snapshot = await store.snapshots.take()
    const origin = { version: '1', clusterId: 'c', nodeId: 1, createdMs: 1 }
    await restoreBackup(
      exportBackup(describeBackup(snapshot, origin, [])),
      pathOf('restored'),
      identity,
    )

    await using other = await openStore({ dataDir: pathOf('joined'), onFatal: () => {} })
    copyFileSync(snapshot.path, pathOf(`joined/store/staged/${snapshot.name}`))
    const error = await new Promise(resolve => other.machine.install(snapshot.name, resolve))
    expect([error, other.status().stateHash]).toEqual([undefined, store.status().stateHash])
    await node.run('SET only-in-the-hash 1')
    expect(store.status().stateHash).not.toBe(other.status().stateHash)
  }
  await recoverStore({ storeDir: pathOf('first/store'), ...identity })
  for (const name of ['first', 'restored']) {
    await using node = await openNode(pathOf(name))
    expect([await node.run('INCR n'), node.store.queue.totals.waiting]).toEqual([[':42\r\n'], 1])
  }
  rmSync(pathOf('restored/store/redis.mdb'))
  await expect(openNode(pathOf('restored'))).rejects.toThrow('redis.mdb is missing')
})
