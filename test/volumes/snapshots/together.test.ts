import { afterEach, beforeEach, expect, jest, test } from 'bun:test'
import { FakeApp, pass } from './fake-app.ts'

beforeEach(() => void jest.useFakeTimers())
afterEach(() => void jest.useRealTimers())

/** Resolves with `ok` or the failure's code for each volume, servers first. */
async function takeAll({ nodes: [node] }: FakeApp, waitMs = 600_000): Promise<string[]> {
  const options = { reason: 'manual', isPeriodic: false, waitMs } as const
  const outcomes = await node.appSnapshots.take(node.view.all(), options)
  return outcomes.map(({ failure }) => failure?.code ?? 'ok')
}

test('the snapshots of a node share an instant, and the small service thaws first', async () => {
  using app = await FakeApp.start({ app: 1, db: 1 })
  app.disks.db = { copyMs: 8000, readMs: 1500 }
  app.disks.app = { isUnchanged: true }
  await pass(15)
  expect(app.events).toEqual([])
  await pass(15)
  expect(app.events.splice(0, 2).sort()).toEqual(['freeze app', 'freeze db'])
  expect(app.events.join()).toBe('read app,thaw app,record app,read db,thaw db,record db')
  expect(app.homeOf('app').volume?.last?.atMs).toBe(app.homeOf('db').volume?.last?.atMs)
})

test('a database is recorded after the uploads of the same instant', async () => {
  using app = await FakeApp.start({ app: 1, db: 1 })
  app.disks.app = { readMs: 1500 }
  await pass(20)
  expect(app.seen('record')).toEqual(['app', 'db'])
})

test('nothing is frozen if no volume has changed', async () => {
  using app = await FakeApp.start({ app: 1, db: 1 })
  Object.assign(app.disks, { app: { isUnchanged: true }, db: { isUnchanged: true } })
  await pass(20)
  expect(app.events).toEqual(['record app', 'record db'])
})

test('across nodes, each minute has one round with the server first', async () => {
  using app = await FakeApp.start({ app: 1, db: 2 })
  app.disks.db = { copyMs: 3000 }
  await pass(100)
  expect(app.seen('read')).toEqual(['db', 'app', 'db', 'app'])
})

test('the clients of a late server are taken again after it', async () => {
  using app = await FakeApp.start({ app: 1, db: 1 })
  app.disks.db = { copyMs: 40_000 }
  await pass(60)
  expect(app.seen('read')).toEqual(['app', 'db', 'app'])
})

test('a volume that stays locked fails alone, and the other keeps its snapshots', async () => {
  using app = await FakeApp.start({ app: 1, db: 1 })
  using _ = await app.homeOf('db').stopForReading()
  const taking = takeAll(app, 60_000)
  await pass(400)
  expect(await taking).toEqual(['volume-busy', 'ok'])
  expect(app.seen('record').length).toBeGreaterThan(4)
})

test('a volume that fails neither holds up the other, nor pauses it for each attempt', async () => {
  using app = await FakeApp.start({ app: 1, db: 1 })
  app.disks.db = { fails: true }
  const taking = takeAll(app)
  await pass(2)
  expect(await taking).toEqual(['disk-full', 'ok'])
  await pass(50)
  expect(app.seen('freeze')).toEqual(['app'])
})

test('a volume with long pauses rests while the other goes on', async () => {
  using app = await FakeApp.start({ app: 1, db: 1 })
  app.disks.db = { readMs: 5000 }
  await pass(230)
  expect(app.seen('read')).toEqual(['app', 'db', 'app', 'db', 'app', 'app'])
})

test('a volume does not rest for the slow freeze of another', async () => {
  using app = await FakeApp.start({ app: 1, db: 1 })
  app.disks.db = { freezeMs: 4000 }
  await pass(230)
  expect(app.seen('record')).toEqual(['app', 'db', 'app', 'db', 'app', 'app'])
})

test('two groups that overlap do not wait for each other', async () => {
  using app = await FakeApp.start({ app: 1, db: 1 })
  const takings = [takeAll(app), app.homeOf('app').snapshot('manual'), takeAll(app)]
  await pass(5)
  expect(app.seen('record')).toHaveLength(5)
  await Promise.all(takings)
})

test('a job starts beside another that waits for it, even while a copy is waiting', async () => {
  using app = await FakeApp.start({ app: 1 })
  const home = app.homeOf('app')
  const file = Promise.withResolvers<void>()
  const end = async (name: string) => void app.events.push(`end ${name}`)
  void home.runCommand(['poll'], '1', () => file.promise.then(() => end('poll')))
  await pass(2)
  void home.exclusively('copy', () => end('copy'))
  void home.runCommand(['write'], '1', () => end('write'))
  await pass(5)
  expect(app.seen('end')).toEqual(['write'])
  file.resolve()
  await pass(5)
  expect(app.seen('end')).toEqual(['write', 'poll', 'copy'])
})

test('a service keeps its snapshots while a move or a shutdown waits for a command', async () => {
  using app = await FakeApp.start({ app: 1 })
  const home = app.homeOf('app')
  void home.runCommand(['migrate'], '1', () => Promise.withResolvers().promise)
  await pass(2)
  await app.nodes[0].view.change(home.first, { do: 'move', to: 2 })
  await pass(5)
  app.events.length = 0
  await pass(130)
  expect([home.volume?.phase, app.seen('record').length]).toEqual(['copying', 2])
  void home.shutDown()
  await pass(2)
  expect(app.seen('record')).toHaveLength(3)
})
