import { describe, expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { FndError } from '../../../src/base/errors.ts'
import { decodeLines, encodeLines, linesFrom } from '../../../src/logs/cluster/lines.ts'
import type { LogLine } from '../../../src/logs/local/log-line.ts'
import { seeded } from '../../seed.ts'

const anyLine: fc.Arbitrary<LogLine> = fc.record({
  callId: fc.constantFrom('', '01TEST00000000000000000001'),
  appId: fc.constant('a'),
  appName: fc.string(),
  fnId: fc.constant('f'),
  fnName: fc.string(),
  process: fc.constantFrom(undefined, 'web', 'worker.1'),
  version: fc.constantFrom(undefined, 1, 70_000),
  timeMs: fc.nat(),
  stream: fc.constantFrom('stdout', 'stderr'),
  text: fc.string({ unit: 'grapheme' }),
  number: fc.nat(),
})
const someLines = fc.array(anyLine, { maxLength: 20 })

async function* cut(bytes: Uint8Array, size: number): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size)
}

describe('log lines between nodes', () => {
  test('arrive unchanged, however they are split', async () => {
    await fc.assert(
      fc.property(someLines, fc.integer({ min: 1, max: 50 }), async (lines, size) => {
        const bytes = encodeLines(lines)
        expect(decodeLines(bytes)).toEqual(lines)
        const arrived = (await Array.fromAsync(linesFrom(cut(bytes, size)))).flat()
        expect(arrived).toEqual(lines)
      }),
      seeded(100),
    )
  })

  test('invalid input is refused, and buffered only up to the line limit', async () => {
    const encoder = new TextEncoder()
    for (const text of ['{', 'null', '7', '[]', '["1",2,0,"",""]', '[1,1e300,0,"",""]']) {
      expect(() => decodeLines(encoder.encode(`${text}\n`))).toThrow(FndError)
    }
    const endless = cut(new Uint8Array(3 << 20).fill(32), 1 << 16)
    expect(Array.fromAsync(linesFrom(endless))).rejects.toThrow(FndError)
  })
})
