/** Real LMDB files, from their compacted copy through the bucket and back. */
import { afterEach, expect, test } from 'bun:test'
import { randomBytes } from 'node:crypto'
import { mkdtempSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { open } from 'lmdb'
import { chunkBytesFor, packSpanBytes, planPacks } from '../../src/offsite/state/packing.ts'
import { writeParts } from '../../src/store/snapshot/backup.ts'
import { seeded } from '../seed.ts'
import { download, objectNamesOf, openBucket, saveWith } from './memory-bucket.ts'

const opened = { current: new AsyncDisposableStack() }
afterEach(async () => {
  await opened.current.disposeAsync()
  opened.current = new AsyncDisposableStack()
})

function openLmdb(path: string) {
  return open({ path, noSubdir: true, encoding: 'binary', noSync: true })
}

async function openDatabase() {
  const dir = mkdtempSync(join(tmpdir(), 'fnd-offsite-state-'))
  const db = openLmdb(join(dir, 'live.mdb'))
  opened.current.defer(() => db.close().then(() => rmSync(dir, { recursive: true })))
  const { bucket, repository } = await openBucket()
  const rowsOf = (from: typeof db) =>
    Array.from(from.getRange(), ({ key, value }) => `${String(key)} ${Bun.hash(value)}`)
  return {
    bucket,
    repository,
    put(rows: Iterable<readonly [string, number]>) {
      db.transactionSync(() => {
        for (const [key, bytes] of rows) {
          if (bytes === 0) db.removeSync(key)
          else db.putSync(key, bytes % 2 === 0 ? randomBytes(bytes) : Buffer.alloc(bytes, 1))
        }
      })
    },
    async save() {
      const snapshotPath = join(dir, 'copy.mdb')
      rmSync(snapshotPath, { force: true })
      await db.backup(snapshotPath, true)
      const end = statSync(snapshotPath).size
      const file = { snapshotPath, path: 'store/redis.mdb', start: 0, end, isLmdb: true }
      bucket.uploads.length = 0
      const saved = await saveWith(repository, tasks => tasks.addStateFile(file))
      const uploadedBytes = bucket.uploads.reduce((sum, bytes) => sum + bytes)
      return { ...saved, uploadedBytes, requests: bucket.uploads.length }
    },
    async expectRestored(name: string) {
      const target = mkdtempSync(join(dir, 'restored-'))
      await writeParts(await download(repository, name), target)
      const restored = openLmdb(join(target, 'store/redis.mdb'))
      expect(rowsOf(restored)).toEqual(rowsOf(db))
      await restored.close()
      rmSync(target, { recursive: true })
    },
  }
}

const newKeys = (count: number, bytes: number) =>
  Array.from({ length: count }, () => [crypto.randomUUID(), bytes] as const)

test('any series of changes is restored row for row', async () => {
  // Odd sizes give values with equal pages, which the bucket has once.
  const bytes = fc.constantFrom(0, 0, 10, 1000, 2030, 4072, 4074, 9000, 30_000, 100_001)
  const row = fc.tuple(fc.nat(400).map(String), bytes)
  const rounds = fc.array(fc.array(row, { maxLength: 150, size: 'max' }), {
    minLength: 5,
    maxLength: 5,
  })
  const property = fc.property(rounds, async all => {
    const database = await openDatabase()
    for (const rows of all) {
      database.put([['first', 2], ...rows])
      await database.expectRestored((await database.save()).name)
    }
  })
  await fc.assert(property, seeded(2))
}, 120_000)

test.each([
  [25_000, 1000],
  [3000, 4000],
])(
  'ten new keys among %d of %d bytes upload under a tenth, every time',
  async (count, bytes) => {
    const database = await openDatabase()
    database.put(newKeys(count, bytes))
    const first = await database.save()
    for (let round = 0; round < 3; round++) {
      database.put(newKeys(10, bytes))
      const { uploadedBytes, requests } = await database.save()
      expect(uploadedBytes / first.uploadedBytes).toBeLessThan(0.1)
      expect(requests).toBeLessThan(8)
    }
    await database.expectRestored((await database.save()).name)
  },
  120_000,
)

test('a file whose size wavers keeps the size of its chunks', () => {
  let chunkBytes: number | undefined
  const sizes = [1, 20, 31, 33, 20, 9, 7].map(mib => {
    chunkBytes = chunkBytesFor(mib * 2 ** 20, chunkBytes)
    return chunkBytes / 1024
  })
  expect(sizes).toEqual([4, 4, 4, 16, 16, 16, 4])
})

test('a lost pack is uploaded under its old name, which repairs the older point', async () => {
  const database = await openDatabase()
  database.put(newKeys(3000, 1000))
  const { name } = await database.save()
  const [, , pack = ''] = await objectNamesOf(database.repository, name)
  database.bucket.objects.delete(pack)
  expect((await database.save()).damaged).toEqual([])
  await database.expectRestored(name)
})

test('a point after a lost index needs nothing of it', async () => {
  const database = await openDatabase()
  database.put(newKeys(300, 1000))
  const [index = ''] = await objectNamesOf(database.repository, (await database.save()).name)
  database.bucket.objects.delete(index)
  database.put(newKeys(1, 1000))
  await database.expectRestored((await database.save()).name)
})

test('steady changes let neither the packs nor their outdated bytes grow', () => {
  const bytes = 16_384
  const chunks = Array.from({ length: 2500 }, (_, at) => ({ id: `${at}`, bytes }))
  let plan = planPacks(chunks, { packBytes: [], chunks: [] }, new Set())
  for (let round = 0; round < 200; round++) {
    for (let change = 0; change < 30; change++) {
      const id = `${round} ${change}`
      chunks[Bun.hash.crc32(Bun.SHA256.hash(id)) % chunks.length] = { id, bytes }
    }
    plan = planPacks(chunks, plan, new Set())
    const uploaded = plan.packBytes.filter((_, pack) => plan.reused[pack] === undefined)
    expect(uploaded.reduce((sum, one) => sum + one)).toBeLessThan(2 * 30 * bytes + 2 ** 19)
  }
  expect(plan.packBytes.reduce((sum, one) => sum + one)).toBeLessThan(2 * chunks.length * bytes)
  expect(plan.packBytes.length).toBeLessThan(chunks.length / 4)
  for (const positions of Map.groupBy(plan.chunks.keys(), at => plan.chunks[at]?.[2]).values()) {
    const span = Math.max(...positions) - Math.min(...positions)
    expect(span * bytes).toBeLessThanOrEqual(packSpanBytes)
  }
}, 60_000)
