import { afterEach, beforeEach, expect, jest, test } from 'bun:test'
import { snapshotTimesOf } from '../../../src/model/volumes/volume-settings.ts'
import { restAfterMs } from '../../../src/volumes/snapshots/timing.ts'
import { pauseWarnings } from '../../../src/volumes/snapshots/warnings.ts'
import { FakeApp, pass } from './fake-app.ts'

beforeEach(() => void jest.useFakeTimers())
afterEach(() => void jest.useRealTimers())

const gib = 2 ** 30

test('members of a group default to an hour, and each service of a volume gets its times', () => {
  const timesOf = (...all: object[]) =>
    snapshotTimesOf(all.map(annotations => ({ fn: { annotations } })) as never)
  const member = { 'fnd.io/replica-group': '"db"' }
  const every = (text: string) => ({ 'fnd.io/snapshot-every': `"${text}"` })
  expect(timesOf({})).toBeUndefined()
  expect(timesOf(member, {})).toEqual([3_600_000])
  expect(timesOf({ ...member, ...every('2h') })).toEqual([7_200_000])
  expect(timesOf(every('@daily'), every('5m'), every('300'))).toEqual([300_000, '@daily'])
})

test('a volume with an interval stays out of other rounds, and is not overdue', async () => {
  using app = await FakeApp.start({ app: 1, db: 2 })
  app.times['shop/db'] = [270_000]
  await pass(20)
  app.events.length = 0
  await pass(250)
  expect(app.seen('read')).toEqual(['app', 'app', 'app', 'app'])
  expect(app.homeOf('db').snapshots.isOverdue).toBe(false)
  await pass(20)
  expect(app.seen('read').slice(4)).toEqual(['db', 'app'])
  app.disks.db = { copyMs: 1e9 }
  await pass(400)
  expect(app.homeOf('db').snapshots.isOverdue).toBe(true)
})

test('volumes with the same interval get back in step, and a new one applies at once', async () => {
  using app = await FakeApp.start({ app: 1, db: 1 })
  Object.assign(app.times, { 'shop/db': [100_000], 'shop/app': [100_000] })
  await pass(50)
  void app.homeOf('app').snapshot('manual')
  await pass(70)
  expect(app.seen('record')).toEqual(['app', 'db', 'app', 'app', 'db'])
  app.times['shop/db'] = [8000]
  await pass(4)
  expect(app.seen('record').slice(5)).toEqual(['db'])
})

test('a round waits for that of another interval, so that its clients take part', async () => {
  using app = await FakeApp.start({ app: 1, db: 1 })
  app.times['shop/db'] = [65_000]
  await pass(20)
  void app.homeOf('db').snapshot('manual')
  await pass(1)
  app.events.length = 0
  app.disks.app = { copyMs: 20_000 }
  await pass(100)
  expect(app.seen('record')).toEqual(['app', 'app', 'db'])
})

test('a resting database stays out of the frequent rounds of its client', async () => {
  using app = await FakeApp.start({ app: 1, db: 1 })
  app.times['shop/app'] = [5000]
  app.disks.db = { readMs: 1500 }
  await pass(100)
  expect(app.seen('read').filter(one => one === 'db')).toHaveLength(2)
})

test('a cron expression is followed in UTC', async () => {
  using app = await FakeApp.start({ db: 1 })
  const due = new Date(Date.now() + 200_000)
  app.times['shop/db'] = [`${due.getUTCMinutes()} ${due.getUTCHours()} * * *`]
  await pass(400)
  expect(app.seen('record')).toHaveLength(2)
  expect(Number(app.homeOf('db').volume?.last?.atMs) - due.setUTCSeconds(0, 0)).toBeWithin(0, 3000)
})

test('the rest needs two long pauses, and is limited by the size', () => {
  expect(restAfterMs([20, 5300], 10 * gib)).toBe(2400)
  expect(restAfterMs([2800, 2000], 4 * gib)).toBe(240_000)
  expect(restAfterMs([9000, 9000], gib)).toBe(120_000)
  expect(restAfterMs([90_000, 90_000], 100 * gib)).toBe(3_600_000)
})

test('a small volume keeps its minute after stalls', async () => {
  using app = await FakeApp.start({ db: 1 })
  app.disks.db = { freezeMs: 5300, bytes: 4096 }
  await pass(160)
  expect(app.seen('record')).toHaveLength(3)
})

test('a long pause is reported with the real window, until an interval makes it rare', async () => {
  using app = await FakeApp.start({ db: 1 })
  const context = { service: 'shop/db', isOnBtrfs: false, obstacle: undefined }
  const warnings = () => pauseWarnings(app.homeOf('db'), context)
  app.disks.db = { readMs: 750, bytes: 4 * gib }
  await pass(20)
  expect(warnings()).toEqual([])
  app.disks.db.readMs = 2500
  await pass(170)
  expect(warnings()[0]?.message).toMatch(/froze its app for 2.5 s.* up to 5 min/)
  expect(warnings()[0]?.hint).toMatch(/Btrfs.*replica group.* shop\/db --snapshot-every 1h$/)
  app.times['shop/db'] = ['*/3 * * * *']
  expect(warnings()[0]?.message).toContain('up to 3 min')
  app.times['shop/db'] = [3_600_000]
  expect(warnings()).toEqual([])
})
