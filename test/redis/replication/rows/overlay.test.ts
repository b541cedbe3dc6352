import { expect, test } from 'bun:test'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { Draft } from '../../../../src/redis/replication/long/draft.ts'
import { Overlay } from '../../../../src/redis/replication/rows/overlay.ts'
import { encodeEffect, forEachEffect } from '../../../../src/store/redis/entry.ts'
import { LmdbRedis } from '../../../../src/store/redis/lmdb.ts'
import { seeded } from '../../../seed.ts'
import { RedisMedium } from '../../../sim/redis-medium.ts'
import { temporaryDir } from '../../../store/sample.ts'

const key = fc.string({ unit: fc.constantFrom('\0', 'a', '\xff'), minLength: 1, maxLength: 2 })
const kinds = ['put', 'put', 'delete', 'delete', 'mark', 'undo', 'entry', 'write', 'drop'] as const

function inRange(rows: Iterable<[string, string]>, start: string, end: string, isReverse: boolean) {
  const found = [...rows].filter(([key]) => key >= start && key < end)
  return found.sort(([a], [b]) => (a < b !== isReverse ? -1 : 1))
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
      if (kind === 'write') {
        const changes = new Map<string, string | undefined>()
        forEachEffect(unwritten.shift() ?? '', (key, value) => changes.set(key, value))
        disk.pending = changes
        disk.commit()
      }
      if (kind === 'drop') overlay.dropDurable(overlay.sequence - unwritten.length)
      expect(overlay.get(second)).toBe(model.get(second))
      expect([...overlay.range(first, second, isReverse)]).toEqual(
        inRange(model, first, second, isReverse),
      )
    }
  })
  await fc.assert(property, seeded(200))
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
          expect([...draft.range(start, end, isReverse)]).toEqual(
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
