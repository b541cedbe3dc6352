import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { due, files } from '../../../src/store/queue/rows.ts'
import { WriteBackCache } from '../../../src/store/queue/write-back-cache.ts'
import { seeded } from '../../seed.ts'
import { MemoryRecords } from './memory-records.ts'

const step = fc.tuple(
  fc.constantFrom('toggle', 'toggle', 'toggle', 'scan', 'scan', 'keep', 'undo', 'write'),
  fc.constantFrom('f ', 'g '),
  fc.nat(3),
)

test('scans agree with a plain set, across writes and undone changes', async () => {
  const property = fc.property(fc.array(step, { minLength: 100, maxLength: 200 }), steps => {
    const records = new MemoryRecords()
    const cache = new WriteBackCache(records)
    let keys = new Set<string>()
    let kept = new Set<string>()
    const actions = {
      toggle(start: string, number: number) {
        if (keys.delete(start + number)) return cache.remove(due, start + number)
        keys.add(start + number)
        cache.put(due, start + number, 'id')
      },
      scan(start: string) {
        const expected = [...keys].filter(key => key.startsWith(start)).sort()
        expect(cache.keys(due, start, '', 10)).toEqual(expected)
      },
      keep() {
        cache.keep()
        kept = new Set(keys)
      },
      undo() {
        cache.undo()
        keys = new Set(kept)
      },
      write() {
        actions.keep()
        if (records.finish !== undefined) return records.finish()
        records.write(cache.freeze(), () => cache.dropFrozen())
      },
    }
    for (const [name, start, number] of steps) actions[name](start, number)
  })
  await fc.assert(property, seeded(100))
})

test('reads agree with a plain map, across writes', async () => {
  const steps = fc.tuple(fc.constantFrom('put', 'remove', 'get', 'get', 'write'), fc.nat(4))
  const property = fc.property(fc.array(steps, { minLength: 100 }), steps => {
    const records = new MemoryRecords()
    const cache = new WriteBackCache(records)
    const counts = new Map<string, number>()
    for (const [count, [action, number]] of steps.entries()) {
      const key = `k${number}`
      if (action === 'put') {
        counts.set(key, count)
        cache.put(files, key, { count, bytes: 0 })
      } else if (action === 'remove' && counts.delete(key)) cache.remove(files, key)
      else if (action === 'get') expect(cache.get(files, key)?.count).toBe(counts.get(key))
      else if (records.finish !== undefined) records.finish()
      else records.write(cache.freeze(), () => cache.dropFrozen())
    }
  })
  await fc.assert(property, seeded(100))
})
