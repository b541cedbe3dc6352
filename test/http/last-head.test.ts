import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { LastHead } from '../../src/http/client/last-head.ts'
import { type ParsedResponseHead, parseHead } from '../../src/http/wire.ts'
import { seeded } from '../seed.ts'

const textOf = (status: number, ...lines: string[]) =>
  `HTTP/1.1 ${status} X\r\n${lines.map(line => `${line}\r\n`).join('')}\r\n`
const bytesOf = (text: string) => Buffer.from(text, 'latin1')

function knowing(text: string): LastHead {
  const last = new LastHead(head => head)
  last.remember(parseHead(text.slice(0, -4)) as ParsedResponseHead, text)
  return last
}

const withLength = (length: number | string) =>
  textOf(200, 'a: é', `Content-Length: ${length}`, 'b: 1')

test('heads that differ only in their length share one array of headers', () => {
  const last = knowing(withLength(12))
  const heads = [1, 123, 0].map(length => last.match(bytesOf(`${withLength(length)}body`), false))
  expect(heads.map(head => head?.framing)).toEqual([1, 123, 0])
  expect(heads[1]?.end).toBe(withLength(123).length)
  expect(heads[0]?.headers).toEqual(['a', 'é', 'b', '1'])
  expect(heads[2]?.headers).toBe(heads[0]?.headers as string[])
})

test('a caller that needs the header of the length gets only an equal head', () => {
  const last = knowing(withLength(12))
  expect(last.match(bytesOf(withLength(13)), true)).toBeUndefined()
  expect(last.match(bytesOf(withLength(12)), true)?.headers).toContain('12')
})

test('a recognised head is what the parser would have made of it', async () => {
  // Half of the lengths are plain, or too few pairs of heads would differ only in them.
  const length = fc.oneof(
    fc.constantFrom('0', '7', '70'),
    fc.constantFrom('0', '007', '', '7 ', '7x', '-1', '1'.repeat(16)),
  )
  const line = fc.oneof(
    length.map(value => `Content-Length: ${value}`),
    length.map(value => `x-content-length: ${value}`),
    fc.constantFrom('connection: close', 'transfer-encoding: chunked', 'content-length:7'),
  )
  const head = fc
    .tuple(fc.constantFrom(200, 204, 304), fc.array(line, { maxLength: 3 }))
    .map(([status, lines]) => textOf(status, ...lines))
  // The second head is the first with some of its numbers replaced, and may be incomplete.
  const changes = fc.array(fc.option(length), { minLength: 3, maxLength: 3 })
  let tolerated = 0
  const check = (first: string, values: (string | null)[], missing: number) => {
    fc.pre(typeof parseHead(first.slice(0, -4)) !== 'string')
    let at = 0
    const second = first.replace(/(?<=: ?)\d+/g, old => values[at++] ?? old)
    const known = knowing(first).match(bytesOf(second.slice(0, second.length - missing)), false)
    if (known === undefined) return
    const parsed = parseHead(second.slice(0, -4)) as ParsedResponseHead
    expect(missing).toBe(0)
    expect(known).toEqual({ ...parsed, headers: known.headers, end: second.length })
    if (second === first) return expect(known.headers).toEqual(parsed.headers)
    tolerated += 1
    expect(known.headers).toEqual(
      parsed.headers.toSpliced(parsed.headers.indexOf('Content-Length'), 2),
    )
  }
  const missing = fc.constantFrom(0, 0, 0, 1, 4, 5)
  await fc.assert(fc.property(head, changes, missing, check), seeded(5000))
  expect(tolerated).toBeGreaterThan(10)
})
