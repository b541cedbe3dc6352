/** Ranges of a node's applied rows, over a real file. */
import { expect, test } from 'bun:test'
import { mkdtempDisposableSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { criticalScheduler } from '../../../../src/raft/scheduler.ts'
import { LongWork } from '../../../../src/redis/data/work.ts'
import { AppliedRanges } from '../../../../src/redis/replication/rows/applied-ranges.ts'
import { toBuffer } from '../../../../src/store/redis/codec.ts'
import { RedisDb } from '../../../../src/store/redis/db.ts'
import { encodeEffect, encodeRedisEntry, noBatch } from '../../../../src/store/redis/entry.ts'
import { LmdbRedis } from '../../../../src/store/redis/lmdb.ts'
import { seeded } from '../../../seed.ts'

const keyOf = (number: number) => `k${String(number).padStart(4, '0')}`

function openNode() {
  const dir = mkdtempDisposableSync(join(tmpdir(), 'fnd-ranges-'))
  const records = new LmdbRedis(join(dir.path, 'redis.mdb'))
  const limits = { rowsMax: 1e6, entriesMax: 1e6, heldFactor: 2, retryMs: 50 }
  const db = new RedisDb({ records, create: () => records, scheduler: criticalScheduler, limits })
  const ranges = new AppliedRanges(db)
  const apply = (entry: Parameters<typeof encodeRedisEntry>[0]) => {
    const bytes = toBuffer(encodeRedisEntry(entry))
    expect(db.apply([{ index: db.appliedIndex + 1, term: 1, kind: 'normal', bytes }])).toEqual([
      true,
    ])
  }
  apply({ type: 'begin', leader: 1, failed: noBatch })
  const rows = new Map<string, string>()
  return {
    rows,
    change(first: number, count: number, value: string | undefined) {
      let effects = ''
      for (let at = first; at < first + count; at++) {
        effects += encodeEffect(keyOf(at), value)
        if (value === undefined) rows.delete(keyOf(at))
        else rows.set(keyOf(at), value)
      }
      const sequence = db.position.sequence + 1
      apply({ type: 'pass', epoch: 1, sequence, nowMs: 0, isDeletion: false, effects, parcels: [] })
    },
    write: () => new Promise(resolve => db.flush(resolve)),
    /** Undefined if the range is left to the executor. */
    read(start: string, end: string, isReverse = false) {
      const found = []
      try {
        for (const cursor = ranges.range(start, end, isReverse); cursor.next();)
          found.push([cursor.key, cursor.value])
      } catch (error) {
        if (error instanceof LongWork) return undefined
        throw error
      }
      return found
    },
    async [Symbol.asyncDispose]() {
      await records.close()
      dir.remove()
    },
  }
}

test('a range has the rows of the file and of memory, whenever they are written', async () => {
  const step = fc.record({
    first: fc.nat(300),
    count: fc.constantFrom(1, 2, 20, 200),
    value: fc.constantFrom(undefined, '', 'a', 'b'),
    start: fc.nat(300),
    length: fc.nat(500),
    isReverse: fc.boolean(),
    writes: fc.constantFrom(false, false, false, true),
  })
  const property = fc.property(fc.array(step, { minLength: 15 }), async steps => {
    await using node = openNode()
    for (const { first, count, value, start, length, isReverse, writes } of steps) {
      node.change(first, count, value)
      const [from, to] = [keyOf(start), keyOf(start + length)]
      const inside = [...node.rows].filter(([key]) => key >= from && key < to).sort()
      const wanted = isReverse ? inside.reverse() : inside
      expect(node.read(from, to, isReverse)).toEqual(wanted)
      if (!writes) continue
      const writing = node.write()
      expect(node.read(from, to, isReverse) ?? wanted).toEqual(wanted)
      await writing
      expect(node.read(from, to, isReverse)).toEqual(wanted)
    }
  })
  await fc.assert(property, seeded(10))
})

test('many changes are sorted over several reads', async () => {
  await using node = openNode()
  node.change(0, 1200, 'v')
  const reads = [1, 2, 3].map(() => node.read(keyOf(5), keyOf(6)))
  expect(reads).toEqual([undefined, undefined, [[keyOf(5), 'v']]])
})

test('a range over many deleted rows is left to the executor at first', async () => {
  await using node = openNode()
  node.change(0, 2001, 'v')
  await node.write()
  node.change(0, 2000, undefined)
  expect(node.read('k', 'l')).toBeUndefined()
  expect(node.read('k', 'l')).toEqual([[keyOf(2000), 'v']])
})
