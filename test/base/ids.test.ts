import { expect, test } from 'bun:test'
import { IdSource, idForm } from '../../src/base/ids/ids.ts'

const digits = '0123456789ABCDEFGHJKMNPQRSTVWXYZ'
const bitsOf = (id: string) =>
  [...id].reduce((bits, digit) => bits * 32n + BigInt(digits.indexOf(digit)), 0n)

test.each([5, 2 ** 30 - 50, 2 ** 32 - 50])(
  'ids hold time, machine and counter from %d',
  counter => {
    const machine = 0xabcd_ef01_2345n
    let nowMs = 1_800_000_000_000
    const ids = new IdSource({ nowMs: () => nowMs, monotonicMs: () => 0 }, { machine, counter })
    for (let count = 1; count <= 200; count++) {
      if (count % 70 === 0) nowMs += 1
      const id = ids.next()
      expect(id).toMatch(idForm)
      expect(bitsOf(id)).toBe(
        (BigInt(nowMs) << 80n) | (machine << 32n) | BigInt((counter + count) >>> 0),
      )
    }
  },
)
