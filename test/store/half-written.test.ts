/** redis.mdb after a crash between the transactions of one write, on real files. */
import { expect, test } from 'bun:test'
import { join } from 'node:path'
import type { CommittedEntry } from '../../src/raft/ports.ts'
import { criticalScheduler } from '../../src/raft/scheduler.ts'
import { findDamage } from '../../src/store/damage/salvage.ts'
import { DiskThread } from '../../src/store/disk/thread-client.ts'
import { openMachines } from '../../src/store/open-machines.ts'
import { positionKey, toBuffer } from '../../src/store/redis/codec.ts'
import { RedisDb } from '../../src/store/redis/db.ts'
import { encodeEffect, encodeRedisEntry, noBatch } from '../../src/store/redis/entry.ts'
import { lateWriteLimits, RedisFile } from '../../src/store/redis/file.ts'
import { LmdbRedis } from '../../src/store/redis/lmdb.ts'
import { decodePosition } from '../../src/store/redis/position.ts'
import { recoverStore } from '../../src/store/snapshot/recover.ts'
import { noRanges } from './no-ranges.ts'
import { openLog, temporaryDir, writeLog } from './sample.ts'
import { createSurvivor, options } from './snapshot/recover-setup.ts'

const keys = Array.from({ length: 5000 }, (_, at) => `\x01k${at}`)
const normal = (index: number, entry: string): CommittedEntry => ({
  index,
  term: 3,
  kind: 'normal',
  bytes: toBuffer(entry),
})
const begin = (index: number) =>
  normal(index, encodeRedisEntry({ type: 'begin', leader: 2, failed: noBatch }))

/** Sets every key to the number of the pass. */
function pass(epoch: number, sequence: number): CommittedEntry {
  const effects = keys.map(key => encodeEffect(key, `${sequence}`)).join('')
  const fields = { epoch, sequence, nowMs: 0, isDeletion: false, effects, parcels: [] }
  return normal(epoch + sequence, encodeRedisEntry({ type: 'pass', ...fields }))
}

const valuesIn = (rows: { get(key: string): string | undefined }) =>
  [...new Set(keys.map(key => rows.get(key)))].sort()

/** The log has the survivor's nine entries, and the first `logged` of three Redis entries. */
async function crashWhileWriting(dir: string, logged: number) {
  const storeDir = await createSurvivor(dir)
  const entries = [begin(10), pass(10, 1), pass(10, 2)]
  const log = await openLog(storeDir)
  await writeLog(log, { entries: entries.slice(0, logged), hardState: log.hardState })
  const file = new LmdbRedis(join(storeDir, 'redis.mdb'))
  const crashed = Promise.withResolvers<void>()
  let writesLeft = Number.POSITIVE_INFINITY
  const records = {
    ...noRanges,
    get: (key: string) => file.get(key),
    write: (...args: Parameters<LmdbRedis['write']>) =>
      writesLeft-- > 0 ? file.write(...args) : crashed.resolve(),
  }
  const limits = { rowsMax: 1e9 }
  const db = new RedisDb({ records, create: () => records, scheduler: criticalScheduler, limits })
  db.rebase(9)
  db.apply(entries.slice(0, 2))
  await new Promise(resolve => db.whenDurable(resolve))
  db.apply(entries.slice(2))
  writesLeft = 2
  db.flush(() => undefined)
  await crashed.promise
  expect(valuesIn(file)).toEqual(['1', '2'])
  await file.close()
  return { storeDir, log }
}

test('a start completes the file from the log, beyond the index of the state', async () => {
  using dir = temporaryDir()
  using thread = new DiskThread()
  const { storeDir, log } = await crashWhileWriting(dir.path, 3)
  expect(findDamage(storeDir, log)).toEqual([])
  {
    await using machines = await openMachines({ dataDir: dir.path, log, thread })
    expect(machines.db.appliedIndex).toBeLessThan(10)
    expect([machines.redis.db.appliedIndex, valuesIn(machines.redis.db)]).toEqual([12, ['2']])
  }
  await log.close()
})

test('if the log lacks the rest, a start refuses, and a recovery names the loss', async () => {
  using dir = temporaryDir()
  using thread = new DiskThread()
  const { storeDir, log } = await crashWhileWriting(dir.path, 2)
  await expect(openMachines({ dataDir: dir.path, log, thread })).rejects.toThrow(
    /half written.*fnd recover/s,
  )
  expect(findDamage(storeDir, log)).toMatchObject([
    { name: expect.stringContaining('half written') },
  ])
  await log.close()
  await recoverStore(options(storeDir))
  const file = new LmdbRedis(join(storeDir, 'redis.mdb'))
  expect(decodePosition(file.get(positionKey)).partialUntil).toBe(0)
  await file.close()
})

test('a copy waits for the write that runs, and the next write waits for the copy', async () => {
  using dir = temporaryDir()
  using thread = new DiskThread()
  await using file = new RedisFile({ dir: dir.path, stagedDir: dir.path, thread })
  const { db } = file
  db.checkCapacity([begin(1)])
  db.apply([begin(1), pass(1, 1)])
  db.flush(() => undefined)
  const onBegun = await new Promise<() => void>(resolve => db.whenWhole(resolve))
  expect(db.durablePosition.sequence).toBe(1)
  db.apply([pass(1, 2)])
  const written = file.waitUntilDurable()
  await Bun.sleep(300)
  expect(db.durablePosition.sequence).toBe(1)
  onBegun()
  await written
})

test('a copy is whole although one write follows the other', async () => {
  using dir = temporaryDir()
  using thread = new DiskThread()
  await using file = new RedisFile({ dir: dir.path, stagedDir: dir.path, thread })
  const { db } = file
  db.checkCapacity([begin(1)])
  db.apply([begin(1)])
  let isWriting = true
  const writeNext = () => {
    if (!isWriting) return
    db.apply([pass(1, db.position.sequence + 1)])
    db.flush(writeNext)
  }
  writeNext()
  for (let round = 0; round < 5; round++) {
    const path = join(dir.path, `copy-${round}`)
    await file.copyTo(`${path}.mdb`)
    const copy = new LmdbRedis(`${path}.mdb`, true)
    const { position, partialUntil } = decodePosition(copy.get(positionKey))
    expect([partialUntil, valuesIn(copy)]).toEqual([0, [`${position.sequence}`]])
    await copy.close()
  }
  isWriting = false
})

test('the changes that are held follow the memory and the free disk space', () => {
  const mbOf = (memoryMb: number, diskMb: number) =>
    (lateWriteLimits(memoryMb * 2 ** 20, diskMb * 2 ** 20, 0).bytesMax ?? 0) / 2 ** 20
  expect([mbOf(512, 1e4), mbOf(2048, 1e4), mbOf(1e5, 1e4), mbOf(1e5, 64)]).toEqual([4, 16, 16, 2])
})
