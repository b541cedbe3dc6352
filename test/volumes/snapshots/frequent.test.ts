import { afterEach, beforeEach, expect, jest, test } from 'bun:test'
import { intervalAfterMs } from '../../../src/volumes/snapshots/pace.ts'
import { FakeApp, pass } from './fake-app.ts'

beforeEach(() => void jest.useFakeTimers())
afterEach(() => void jest.useRealTimers())

async function start(homes: Record<string, number>): Promise<FakeApp> {
  const app = await FakeApp.start(homes)
  app.cluster.version = 13
  // Any sleep lasts until the next step of the fake clock, which would be a long pause.
  app.defaults = { copyMs: 0, readMs: 0 }
  return app
}

async function recordsIn(app: FakeApp, seconds: number): Promise<string[]> {
  app.events.length = 0
  await pass(seconds)
  return app.seen('record')
}

test('the interval follows the pause, the duration and the bytes of a snapshot', () => {
  const cost = { pauseMs: 0, durationMs: 50, copiedBytes: 0, limitBytes: 1000 }
  const intervals = [5, 20, 100, 200, 575].map(pauseMs => intervalAfterMs({ ...cost, pauseMs }))
  expect(intervals).toEqual([1000, 2000, 3000, 15_000, 60_000])
  const waits = [500, 1000, 2000, 4000].map(durationMs => intervalAfterMs({ ...cost, durationMs }))
  expect(waits).toEqual([1500, 2000, 1000, 6000])
  expect(intervalAfterMs({ ...cost, pauseMs: 50, durationMs: 700 })).toBe(2300)
  expect(intervalAfterMs({ ...cost, copiedBytes: 500 })).toBe(30_000)
})

test('only an upgraded cluster follows the writes, and not with an interval', async () => {
  using app = await start({ db: 1 })
  expect((await recordsIn(app, 30)).length).toBeGreaterThanOrEqual(15)
  expect(app.homeOf('db').volume?.last?.isFrequent).toBe(true)
  expect(app.homeOf('db').snapshots.atRiskMs).toBeLessThanOrEqual(2000)
  expect((await app.during(app.homeOf('db').snapshot('periodic'))).isFrequent).toBeUndefined()
  app.times['shop/db'] = [20_000]
  expect(await recordsIn(app, 30)).toEqual(['db'])
  expect(app.homeOf('db').volume?.last?.isFrequent).toBeUndefined()

  for (const cluster of [{ version: 12 }, { nodes: [1] }]) {
    using other = await start({ db: 1 })
    other.changeCluster(cluster)
    expect(await recordsIn(other, 30)).toEqual(['db'])
  }
})

test('snapshots compact once a minute, or as soon as they have copied a pack', async () => {
  using app = await start({ db: 1 })
  app.limitBytes = 2 ** 40
  const count = (await recordsIn(app, 100)).length
  expect(app.compactionCount).toBe(1)
  app.disks.db = { copiedBytes: 2 ** 24 }
  await pass(100)
  expect(app.compactionCount).toBeGreaterThan(count / 4)
  expect(app.compactionCount).toBeLessThan(count / 2)
})

test('a volume that does not change is left alone until its next write', async () => {
  using app = await start({ db: 1 })
  app.disks.db = { changedMs: Date.now() }
  await pass(130)
  app.events.length = 0
  await pass(300)
  expect(app.events).toEqual(Array(5).fill('check db'))
  expect(app.homeOf('db').snapshots.atRiskMs).toBe(0)
  app.disks.db.changedMs = Date.now()
  expect(await recordsIn(app, 2)).toEqual(['db'])
})

test('a volume that cannot be watched is checked less often, but gets its snapshots', async () => {
  using app = await start({ db: 1 })
  app.disks.db = { changedMs: Date.now(), isUnwatched: true, checkMs: 250 }
  await pass(300)
  app.events.length = 0
  await pass(200)
  expect(app.seen('check').length).toBeLessThan(10)
  app.disks.db.changedMs = Date.now()
  expect(await recordsIn(app, 60)).toEqual(['db'])
})

test('an unchanged volume stays out, unless it changes before the others are frozen', async () => {
  using app = await start({ app: 1, db: 1 })
  app.disks.app = { changedMs: Date.now() }
  await pass(10)
  expect(new Set(await recordsIn(app, 10))).toEqual(new Set(['db']))
  expect(app.seen('freeze')).not.toContain('app')

  app.disks.db = {
    onCopied: () => {
      app.disks.app = { changedMs: Date.now() }
      app.disks.db = {}
      app.events.length = 0
    },
  }
  expect((await recordsIn(app, 4)).slice(0, 2)).toEqual(['app', 'db'])
  expect(app.homeOf('db').snapshots.failure).toBeUndefined()
})

test('the slowest volume sets the pace of its app, also on another node', async () => {
  using app = await start({ app: 2, db: 1 })
  app.disks.app = { readMs: 250 }
  await pass(10)
  expect((await recordsIn(app, 70)).join()).toMatch(/^(db,app,?){3}$/)
  app.disks.app = {}
  await pass(25)
  expect((await recordsIn(app, 20)).length).toBeGreaterThanOrEqual(20)
})

test('one long pause or one failure does not lengthen the interval', async () => {
  using app = await start({ db: 1 })
  await pass(5)
  for (const once of [{ readMs: 2000 }, { fails: true }]) {
    app.disks.db = { ...once, onCopied: () => delete app.disks.db }
    expect((await recordsIn(app, 9)).length).toBeGreaterThanOrEqual(3)
  }
})

test('after long pauses, a manual snapshot gives the short interval another try', async () => {
  using app = await start({ db: 1 })
  app.disks.db = { readMs: 3000 }
  expect(await recordsIn(app, 50)).toEqual(['db', 'db'])
  await app.during(app.homeOf('db').snapshot('manual'))
  app.disks.db = {}
  expect((await recordsIn(app, 10)).length).toBeGreaterThanOrEqual(5)
})

test('a volume that has stopped changing drops its frequent snapshots after an hour', async () => {
  using app = await start({ db: 1 })
  await pass(30)
  app.disks.db = { changedMs: Date.now() }
  await pass(3590)
  expect(app.seen('delete')).toEqual([])
  await pass(200)
  expect(app.seen('delete')).toEqual(['db'])
})
