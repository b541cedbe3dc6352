import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import type { Entry } from '../../../src/raft/core/types.ts'
import { decodeJournalWrite, encodeJournalWrite } from '../../../src/store/log/records.ts'
import { seeded } from '../../seed.ts'

const length = fc.oneof(fc.nat(300), fc.integer({ min: 16_000, max: 17_000 }))
const entry = fc.tuple(length, fc.nat(255), fc.constantFrom('normal', 'conf', 'conf-v2'))
const turn = fc
  .record({ first: fc.integer({ min: 1, max: 2 ** 40 }), entries: fc.array(entry), vote: fc.nat() })
  .map(({ first, entries, vote }) => ({
    hardState: { term: 7, vote, commit: first - 1 },
    entries: entries.map(
      ([size, value, kind], at): Entry => ({
        index: first + at,
        term: 3,
        kind,
        bytes: new Uint8Array(size).fill(value),
      }),
    ),
  }))

test('a journal write round-trips, unaffected by later encoding and decoding', async () => {
  await fc.assert(
    fc.property(turn, turn, (one, other) => {
      const record = encodeJournalWrite(one)
      const decoded = decodeJournalWrite(record, 'one')
      decodeJournalWrite(encodeJournalWrite(other), 'other')
      expect(decoded).toEqual(one)
      expect(decodeJournalWrite(record, 'one')).toEqual(one)
    }),
    seeded(),
  )
})
