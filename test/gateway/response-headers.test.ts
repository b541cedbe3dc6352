import { expect, test } from 'bun:test'
import { ActiveCall } from '../../src/exec/calls/active-call.ts'
import type { FnSpec } from '../../src/exec/driver.ts'
import { CallResponseHeaders } from '../../src/gateway/response-headers.ts'
import { pairsOf } from '../../src/http/server/response.ts'

const asker = {
  headers: '',
  body: null,
  length: undefined,
  caller: new Request('http://fnd.test/'),
  onResponse: () => undefined,
  onFailure: () => undefined,
}

function aCall(id: string, queueMs: number): ActiveCall {
  const keeper = {
    onResponse: () => undefined,
    release: () => undefined,
    dismissCaller: () => undefined,
    placeElsewhere: () => undefined,
  }
  const call = new ActiveCall(keeper, id, {} as FnSpec, asker, 10)
  call.run(10 + queueMs, 0, 1)
  call.respondedMs = 20
  return call
}

const sent = (headers: CallResponseHeaders, call: ActiveCall) =>
  new Headers(pairsOf(headers.of(call, { body: new Uint8Array(1) })))

test('responses that share headers keep their own ids and timings', () => {
  const headers = new CallResponseHeaders([
    ['X-Own', '1'],
    ['Set-Cookie', 'a=1'],
    ['set-cookie', 'b=2'],
  ])
  const first = new Response('', { headers: sent(headers, aCall('one', 2)) })
  const second = new Response('', { headers: sent(headers, aCall('two', 4)) })
  expect(first.headers.get('fn-call-id')).toBe('one')
  expect(first.headers.get('server-timing')).toBe('queue;dur=2, start;dur=0, run;dur=8')
  expect(second.headers.get('fn-call-id')).toBe('two')
  expect(second.headers.get('server-timing')).toBe('queue;dur=4, start;dur=0, run;dur=6')
  for (const { headers: own } of [first, second]) {
    expect(own.get('x-own')).toBe('1')
    expect(own.getSetCookie()).toEqual(['a=1', 'b=2'])
  }
})

test("a function's own timing follows that of fnd, once", () => {
  const headers = new CallResponseHeaders([['server-timing', 'db;dur=3']])
  for (const id of ['one', 'two']) {
    expect(sent(headers, aCall(id, 2)).get('server-timing')).toBe(
      'queue;dur=2, start;dur=0, run;dur=8, db;dur=3',
    )
  }
})

test.each([
  ['x', 'a\r\nset-cookie: b'],
  ['x y', 'a'],
  ['x', '\u010d\u010a'],
])('a header that would corrupt the response is rejected %#', (name, value) => {
  expect(() => new CallResponseHeaders([[name, value]])).toThrow(
    expect.objectContaining({ status: 502 }),
  )
})

test.each([
  ['Grüße\n', 'text/plain; charset=utf-8'],
  ['<html><script>', 'text/plain; charset=utf-8'],
  [`x${'ü'.repeat(300)}`, 'text/plain; charset=utf-8'],
  ['a\0b', 'application/octet-stream'],
  [Buffer.from('ffd8ffe0', 'hex'), 'application/octet-stream'],
])('an untyped body is labelled as text or as bytes: %#', (content, type) => {
  const lines = new CallResponseHeaders([]).of(aCall('id', 0), { body: Buffer.from(content) })
  expect(new Headers(pairsOf(lines)).get('content-type')).toBe(type)
})
