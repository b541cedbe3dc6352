import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { type ParserLimits, RequestParser } from '../../../src/redis/server/parser.ts'
import { seeded } from '../../seed.ts'
import { encodeRequest } from './client.ts'

const roomy: ParserLimits = { argumentBytes: 1000, requestBytes: 100_000 }

/** Feeds `text` in pieces of the given sizes, and stops where a connection would be closed. */
function parse(text: string, sizes: readonly number[] = [], limits = roomy) {
  const parser = new RequestParser(limits)
  const results: unknown[] = []
  for (let [at, turn] = [0, 0]; at < text.length; turn++) {
    const size = sizes[turn % sizes.length] ?? text.length
    parser.feed(text.slice(at, at + size))
    at += size
    for (let next = parser.next(); next !== undefined; next = parser.next()) {
      results.push(next)
      if ('reason' in next) return results
    }
    expect(parser.unreadBytes).toBeLessThanOrEqual(
      Math.max(limits.argumentBytes + 2, limits.requestBytes, 36),
    )
  }
  return results
}

const byte = fc.oneof(
  fc.constantFrom(...'\r\n*$-01 "\'\\'),
  fc.integer({ min: 0, max: 255 }).map(code => String.fromCharCode(code)),
)
const request = fc.array(fc.string({ unit: byte, maxLength: 20 }), { minLength: 1, maxLength: 5 })
const requests = fc.array(request, { maxLength: 6 })
const sizes = fc.array(fc.integer({ min: 1, max: 30 }), { maxLength: 5 })

test('any requests are read back, however the stream is cut', async () => {
  const property = fc.property(requests, sizes, (all, cuts) => {
    expect(parse(all.map(encodeRequest).join(''), cuts)).toEqual(all)
  })
  await fc.assert(property, seeded())
})

test('an inline command with quoted bytes equals its array', async () => {
  const quote = (word: string) =>
    `"${Buffer.from(word, 'latin1').toString('hex').replace(/../g, '\\x$&')}"`
  const property = fc.property(requests, sizes, (all, cuts) => {
    expect(parse(all.map(words => `${words.map(quote).join(' ')}\r\n`).join(''), cuts)).toEqual(all)
  })
  await fc.assert(property, seeded())
})

test('a request that is too large fails alone, and is not kept in memory', async () => {
  const limits = { argumentBytes: 6, requestBytes: 70 }
  const property = fc.property(requests, sizes, (all, cuts) => {
    const fits = (args: string[]) =>
      args.every(arg => arg.length <= 6) && args.join('').length + 16 * args.length <= 70
    const failure = { failure: expect.stringMatching(/-too-large$/) }
    expect(parse(all.map(encodeRequest).join(''), cuts, limits)).toEqual(
      all.map(args => (fits(args) ? args : failure)),
    )
  })
  await fc.assert(property, seeded())
})

test('fuzzing: a damaged stream gives the same results however it is cut', async () => {
  const edits = fc.array(fc.tuple(fc.nat(), fc.nat(3), fc.string({ unit: byte, maxLength: 4 })))
  const property = fc.property(requests, edits, sizes, (all, changes, cuts) => {
    let text = all.map(encodeRequest).join('')
    for (const [position, removed, added] of changes) {
      const at = position % (text.length + 1)
      text = text.slice(0, at) + added + text.slice(at + removed)
    }
    const limits = { argumentBytes: 8, requestBytes: 100 }
    expect(parse(text, cuts, limits)).toEqual(parse(text, [], limits))
  })
  await fc.assert(property, seeded(2000))
})

test.each([
  ['  set a  b\n\r\n*0\r\n*-1\r\nping\r\n', [['set', 'a', 'b'], ['ping']]],
  [`a"b c" 'it\\'s\\n' "\\n\\"" ""\r\n`, [['ab c', "it's\\n", '\n"', '']]],
])('reads %j', (text, expected) => {
  expect(parse(text)).toEqual(expected)
})

test.each([
  ['*x\r\n', 'invalid multibulk length'],
  ['*3000000000\r\n', 'invalid multibulk length'],
  [`*${'0'.repeat(40)}`, 'invalid multibulk length'],
  ['*1\r\n+a\r\n', "expected '$', got '+'"],
  ['*1\r\n$-1\r\n', 'invalid bulk length'],
  ['*1\r\n$2000000000\r\n', 'invalid bulk length'],
  ['*1\r\n$1\r\nabc\r\n', 'expected CRLF after a bulk string'],
  ['get "a\r\n', 'unbalanced quotes in request'],
  ['get "a"b\r\n', 'unbalanced quotes in request'],
])('refuses %j', (text, reason) => {
  expect(parse(text)).toEqual([{ failure: 'malformed', reason }])
})

test('refuses a line without an end', () => {
  expect(parse('a'.repeat(70_000), [4096])).toEqual([
    { failure: 'malformed', reason: 'too big inline request' },
  ])
})

test('only the dump of a RESTORE may exceed the limit of a request', () => {
  const limits = { argumentBytes: 10, requestBytes: 100, restoreBytes: 300 }
  const restore = (bytes: number) => ['Restore', 'key', '0', 'x'.repeat(bytes), 'REPLACE']
  const all = [restore(200), restore(300), ['DEL', ...'abcdefg'], ['RESTORE', ...'abcdefghijkl']]
  const failure = { failure: 'request-too-large' }
  const results = parse(all.map(encodeRequest).join(''), [], limits)
  expect(results).toEqual([restore(200), failure, failure, failure])
})
