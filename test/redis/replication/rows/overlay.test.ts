import { expect, spyOn, test } from 'bun:test'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { Draft } from '../../../../src/redis/replication/long/draft.ts'
import { Overlay } from '../../../../src/redis/replication/rows/overlay.ts'
import type { RowCursor } from '../../../../src/redis/types.ts'
import { encodeEffect, forEachEffect } from '../../../../src/store/redis/entry.ts'
import { LmdbRedis } from '../../../../src/store/redis/lmdb.ts'
import { seed, seeded } from '../../../seed.ts'
import { Prng } from '../../../sim/prng.ts'
import { RedisMedium } from '../../../sim/redis-medium.ts'
import { temporaryDir } from '../../../store/sample.ts'

const key = fc.string({ unit: fc.constantFrom('\0', 'a', '\xff'), minLength: 1, maxLength: 2 })
const kinds = ['put', 'put', 'delete', 'delete', 'mark', 'undo', 'entry', 'write', 'drop'] as const

function inRange(rows: Iterable<[string, string]>, start: string, end: string, isReverse: boolean) {
  const found = [...rows].filter(([key]) => key >= start && key < end)
  return found.sort(([a], [b]) => (a < b !== isReverse ? -1 : 1))
}

function rowsOf(cursor: RowCursor, count = Infinity): [string, string][] {
  const rows: [string, string][] = []
  while (rows.length < count && cursor.next()) rows.push([cursor.key, cursor.value])
  return rows
}

function writeEntry(disk: RedisMedium, effects = ''): void {
  const changes = new Map<string, string | undefined>()
  forEachEffect(effects, (key, value) => changes.set(key, value))
  disk.pending = changes
  disk.commit()
}

test('the overlay reads like a sorted map, however far the disk is behind', async () => {
  const step = fc.tuple(fc.constantFrom(...kinds), key, key, fc.boolean())
  const property = fc.property(fc.array(step, { minLength: 40, maxLength: 100 }), steps => {
    const disk = new RedisMedium()
    const overlay = new Overlay(disk, '')
    const unwritten: string[] = []
    let model = new Map<string, string>()
    let saved = { mark: 0, model: new Map(model) }
    for (const [at, [kind, first, second, isReverse]] of steps.entries()) {
      if (kind === 'put') overlay.put(first, model.set(first, `${at}`).get(first) as string)
      if (kind === 'delete' && model.delete(first)) overlay.delete(first)
      if (kind === 'undo') {
        overlay.undo(saved.mark)
        model = new Map(saved.model)
      }
      if (kind === 'entry') unwritten.push(overlay.takeEffects())
      if (kind === 'entry' || kind === 'mark') saved = { mark: overlay.mark, model: new Map(model) }
      if (kind === 'write') writeEntry(disk, unwritten.shift())
      if (kind === 'drop') overlay.dropDurable(overlay.sequence - unwritten.length)
      expect(overlay.get(second)).toBe(model.get(second))
      expect(rowsOf(overlay.range(first, second, isReverse))).toEqual(
        inRange(model, first, second, isReverse),
      )
    }
  })
  await fc.assert(property, seeded(200))
})

test('windows of many rows are current, wherever earlier reads have begun and ended', () => {
  const prng = new Prng(seed)
  const anyKey = () => `k${String(prng.below(900)).padStart(3, '0')}`
  const disk = new RedisMedium()
  const overlay = new Overlay(disk, '')
  const model = new Map<string, string>()
  const unwritten: string[] = []
  for (let round = 0; round < 60; round++) {
    const deletedShare = prng.chance(0.5) ? 0 : 0.3
    for (let left = prng.chance(0.3) ? 600 : prng.below(5); left > 0; left--) {
      const key = anyKey()
      if (!prng.chance(deletedShare)) overlay.put(key, model.set(key, `${round}`).get(key) ?? '')
      else if (model.delete(key)) overlay.delete(key)
    }
    unwritten.push(overlay.takeEffects())
    while (unwritten.length > 0 && prng.chance(0.6)) writeEntry(disk, unwritten.shift())
    if (prng.chance(0.5)) overlay.dropDurable(overlay.sequence - unwritten.length)
    const sorted = inRange(model, '', 'z', false)
    for (let read = 0; read < 12; read++) {
      const [start, end, isReverse] = [
        anyKey(),
        prng.chance(0.5) ? 'z' : anyKey(),
        prng.chance(0.5),
      ]
      const [offset, count] = [prng.chance(0.5) ? 0 : prng.below(500), prng.below(300)]
      const all = sorted.filter(([key]) => key >= start && key < end)
      if (isReverse) all.reverse()
      const cursor = overlay.range(start, end, isReverse)
      expect(cursor.skip(offset)).toBe(Math.min(offset, all.length))
      expect(rowsOf(cursor, count).join()).toBe(all.slice(offset, offset + count).join())
    }
  }
})

test('rows are read from the file once, until they are more than the cache holds', () => {
  const disk = new RedisMedium()
  const value = 'x'.repeat(4000)
  const keyOf = (at: number) => String(at).padStart(4, '0')
  disk.replace(new Map(Array.from({ length: 3000 }, (_, at) => [keyOf(at), value])))
  using get = spyOn(disk, 'get')
  const overlay = new Overlay(disk, '')
  const readsFor = (start: number, end: number): number => {
    get.mockClear()
    expect(rowsOf(overlay.range(keyOf(start), keyOf(end)))).toHaveLength(end - start)
    return get.mock.calls.length
  }
  expect([readsFor(0, 100), readsFor(50, 150), readsFor(20, 120)]).toEqual([100, 50, 0])
  readsFor(0, 3000)
  expect(readsFor(2900, 3000)).toBe(100)
})

test('a draft reads like a sorted map, and returns its own changes in order', async () => {
  const changes = fc.array(
    fc.tuple(
      key,
      fc.option(fc.oneof(key, fc.constantFrom('', '0', '\xff'.repeat(3000))), {
        nil: undefined,
        freq: 2,
      }),
    ),
  )
  const property = fc.property(
    changes,
    changes,
    changes,
    key,
    key,
    (stored, earlier, own, start, end) => {
      const disk = new RedisMedium()
      disk.pending = new Map(stored)
      disk.commit()
      using draft = new Draft({ stored: disk }, earlier.map(one => encodeEffect(...one)).join(''))
      const model = new Map([...stored, ...earlier])
      for (const [key, value] of own) {
        if (value === undefined) draft.delete(key)
        else draft.put(key, value)
        const live = [...model.set(key, value)].filter(
          (row): row is [string, string] => row[1] !== undefined,
        )
        expect(draft.get(key)).toBe(value)
        for (const isReverse of [false, true]) {
          expect(rowsOf(draft.range(start, end, isReverse))).toEqual(
            inRange(live, start, end, isReverse),
          )
        }
      }
      expect([...draft.changes()]).toEqual([...new Map(own)].sort(([a], [b]) => (a < b ? -1 : 1)))
    },
  )
  await fc.assert(property, seeded(200))
})

test('LMDB orders keys by their bytes, with an inclusive start and an exclusive end', async () => {
  using dir = temporaryDir()
  const records = new LmdbRedis(join(dir.path, 'redis.mdb'))
  const keys = ['\0', '\0\0', 'a', 'a\0', 'a\xff', '\xff'.repeat(1900)]
  const rows = new Map(keys.map((key, at) => [key, '\0\xff'.repeat(at * 20_000)]))
  expect(await new Promise(resolve => records.write(rows, resolve))).toBeUndefined()
  for (const [key, value] of rows) expect(records.get(key) === value).toBe(true)
  const bounds = [...keys, 'b', '\xff'.repeat(1901)]
  for (const start of bounds) {
    for (const end of bounds.filter(end => end > start)) {
      for (const isReverse of [false, true]) {
        const expected = inRange(rows, start, end, isReverse).map(([key]) => key)
        expect([...records.keys(start, end, isReverse)]).toEqual(expected)
      }
    }
  }
  await records.close()
})
