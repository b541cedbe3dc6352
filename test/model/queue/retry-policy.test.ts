import { expect, test } from 'bun:test'
import { readOptions } from '../../../src/gateway/queued/options.ts'
import { decideRetry, deliveryPolicy, policyOf } from '../../../src/model/queue/retry-policy.ts'

test('the backoff doubles up to its limit, with jitter', () => {
  const policy = policyOf({ 'fnd.io/attempts': '9', 'fnd.io/max-retry-delay': '"5s"' })
  const pauses = (random: number) =>
    [1, 2, 3, 4].map(
      made => decideRetry(policy, { status: 0, retryAfterMs: undefined }, made, random).pauseMs,
    )
  expect([pauses(0), pauses(1)]).toEqual([
    [1000, 2000, 4000, 5000],
    [750, 1500, 3000, 3750],
  ])
})

test.each([
  [302, undefined, 'done'],
  [429, undefined, 'failed'],
  [429, 5, 'retry'],
  [403, 5, 'failed'],
] as const)('status %d with Retry-After %p is %s', (status, retryAfterMs, outcome) => {
  expect(decideRetry(policyOf({}), { status, retryAfterMs }, 1, 0).outcome).toBe(outcome)
})

test.each([
  [408, 1, 'retry'],
  [429, 15, 'retry'],
  [429, 16, 'failed'],
  [410, 1, 'failed'],
] as const)('a delivery that gets %d in attempt %d is %s', (status, made, outcome) => {
  const result = { status, retryAfterMs: undefined }
  expect(decideRetry(deliveryPolicy, result, made, 0).outcome).toBe(outcome)
})

test('callbacks go to allowed hosts and ports only', () => {
  const hosts = ['a.example', '*.b.example', 'c.example:443']
  const read = (url: string) =>
    readOptions({ value: name => (name === 'callback' ? url : null), field: String }, hosts, 0)
  for (const url of ['http://a.example/', 'https://x.b.example/', 'https://c.example/'])
    expect(read(url).callback).toBe(url)
  for (const host of [
    'a.example:81',
    'xb.example',
    'c.example',
    'a.example@d.example',
    'a.example.d',
  ]) {
    expect(() => read(`http://${host}/`)).toThrow('does not allow')
  }
})
