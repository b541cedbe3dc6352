import { expect, test } from 'bun:test'
import { noBytes } from '../../src/queue/contents.ts'
import { digest, encodeHead } from '../../src/queue/envelope.ts'
import { idempotencyOf, type KeyedCall } from '../../src/queue/idempotency.ts'
import type { EnqueueResult, Idempotency } from '../../src/store/queue/commands.ts'
import { aCall, limits } from '../store/queue/calls.ts'
import { memoryQueue } from './memory-queue.ts'

const target = 'fn-http-method: POST\r\nfn-http-request-url: http://a.example/export\r\n'

function openQueue() {
  const queue = memoryQueue()
  let count = 0
  /** Returns the id of the call that the caller gets, or why it is refused. */
  const send = (header: string, changes: Partial<KeyedCall> = {}, stored?: Idempotency) => {
    const lines = `${target}fn-http-h-${header}\r\n`
    const request = { head: encodeHead(lines), body: noBytes }
    const sender = { source: 'route', identity: '' } as const
    const keyed = { fnId: 'f', key: 'k', lines, request, sender, share: 'route:a', ...changes }
    const idempotency = stored ?? idempotencyOf(queue, keyed)
    const calls = [
      aCall(`c${++count}`, { request: keyed.request, idempotency, share: keyed.share }),
    ]
    const result = queue.apply({ type: 'keep', atMs: 0, limits, calls }).result as EnqueueResult
    return result.ok ? result.calls[0]?.id : result.reason
  }
  return send
}

test.each([
  'authorization',
  'proxy-authorization',
  'cookie',
  'x-api-key',
  'apikey',
  'x-auth-token',
  'x-session-id',
  'x-user-id',
  'x-tenant',
  'cf-access-jwt-assertion',
  'x-forwarded-client-cert',
])("a caller with another %s, or none, does not get the first one's call", name => {
  const send = openQueue()
  const results = [`${name}: ada`, `${name}: bob`, 'accept: */*', `${name}: ada`].map(one =>
    send(one),
  )
  expect(results).toEqual(['c1', 'key-reused', 'key-reused', 'c1'])
})

test.each([
  'stripe-signature',
  'x-hub-signature-256',
  'x-slack-request-timestamp',
  'x-slack-retry-num',
  'webhook-timestamp',
  'x-request-id',
  'x-forwarded-for',
  'traceparent',
  'user-agent',
  'x-csrf-token',
  'date',
])('a retry with another %s is recognised', name => {
  const send = openQueue()
  expect([send(`${name}: 1`), send(`${name}: 2`)]).toEqual(['c1', 'c1'])
})

test('no other caller gets the call of a token, and no visitor blocks it', () => {
  const send = openQueue()
  const as = (identity: string) => send('accept: */*', { sender: { source: 'trusted', identity } })
  expect([send('accept: */*'), as('ci'), as('sam'), as('ci')]).toEqual([
    'c1',
    'c2',
    'key-reused',
    'c2',
  ])
})

test.each([
  ['k', '"k"', undefined],
  ['k', '"k"', 'route:a'],
  ['k', 'k', 'route:a'],
  ['"k"', '"k"', 'route:a'],
])('a key that a release stored as %s is found as %s, only by its caller', (stored, key, share) => {
  const send = openQueue()
  const old = { key: digest(`f ${stored}`), request: digest(`POST /export ${digest(noBytes)}`) }
  send('cookie: ada', { share: undefined }, old)
  const sender = { source: 'trusted', identity: 'ci' } as const
  expect(send('cookie: ada', { key, share })).toBe('c1')
  expect(send('cookie: ada', { key, share, sender })).toBe('c1')
  expect(send('cookie: bob', { key, share })).toBe('key-reused')
})

test('a call by id that a release stored is found, although it goes to a trigger now', () => {
  const send = openQueue()
  const old = { key: digest('f k'), request: digest(`undefined undefined ${digest(noBytes)}`) }
  const request = { head: encodeHead('cookie: ada\r\n'), body: noBytes }
  send('', { share: undefined, request }, old)
  expect([send('cookie: ada'), send('cookie: bob')]).toEqual(['c1', 'key-reused'])
})

test('during a rolling upgrade, a key is stored as the last release looks for it', () => {
  const send = openQueue()
  send('cookie: ada', { key: '"k"', share: undefined })
  const old = { key: digest('f k'), request: digest(`POST /export ${digest(noBytes)}`) }
  expect(send('cookie: ada', { share: undefined }, old)).toBe('c1')
})
