import { expect, test } from 'bun:test'
import { parseBatch } from '../../src/gateway/queued/batch.ts'
import type { Fn } from '../../src/model/objects.ts'

function parse(line: object, shared: Record<string, string> = {}) {
  const context = { fn: {} as Fn, headers: new Headers(shared), callbackHosts: [], nowMs: 0 }
  return parseBatch(JSON.stringify(line), context)[0]
}

test("an option comes from the field, the line's headers or the request, in that order", () => {
  const headers = { 'Fnd-Key': 'header', 'idempotency-key': 'own' }
  const shared = { 'fnd-key': 'request', 'idempotency-key': 'request', 'fnd-delay': '1s' }
  expect(parse({ key: 'field', headers }, shared)?.options).toMatchObject({
    orderKey: 'field',
    idempotencyKey: 'own',
    dueMs: 1000,
  })
})

test("the request's headers do not reach the function", () => {
  const { lines } = parse({ headers: { 'x-t': 't' } }, { authorization: 'a', 'x-u': 'u' }) ?? {}
  expect(lines).toBe('content-type: text/plain; charset=utf-8\r\nx-t: t\r\n')
})

test.each([
  [{ headers: { 'fnd-delay': 'soon' } }, 'line 1: headers: Fnd-Delay must be a time'],
  [{ headers: { 'fnd-callback': 'http://a.example/' } }, 'Fnd-Callback names a.example'],
  [{ key: 17 }, 'line 1: key must be text; put it in quotes'],
])('%j is refused', (line, message) => {
  expect(() => parse(line)).toThrow(message)
})
