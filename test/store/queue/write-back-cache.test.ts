import { expect, test } from 'bun:test'
import fc from 'fast-check'
import { due } from '../../../src/store/queue/rows.ts'
import { WriteBackCache } from '../../../src/store/queue/write-back-cache.ts'
import { seeded } from '../../seed.ts'
import { MemoryRecords } from './memory-records.ts'

const step = fc.tuple(
  fc.constantFrom('toggle', 'toggle', 'toggle', 'scan', 'scan', 'keep', 'undo', 'write'),
  fc.constantFrom('f ', 'g '),
  fc.nat(3),
)

test('scans agree with a plain set, across writes and undone changes', () => {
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
  fc.assert(property, seeded(100))
})
