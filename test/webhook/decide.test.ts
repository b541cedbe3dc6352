import { expect, test } from 'bun:test'
import type { Warning } from '../../src/model/warnings/health.ts'
import { type Webhook, withDelivery } from '../../src/model/warnings/webhook.ts'
import { decide, type Track } from '../../src/webhook/decide.ts'

/** Runs an hour of checks, and returns what was sent at which second. */
function sentFor(warningsAt: (s: number) => (Warning | false)[]): string[] {
  let webhook: Webhook = { sealed: '', setMs: 1, deliveredMs: 0, reported: [] }
  let before: readonly Track[] = []
  const sent: string[] = []
  for (let s = 0; s < 3600; s += 5) {
    const { tracks, news } = decide(before, {
      warnings: warningsAt(s).filter(one => one !== false),
      reported: webhook.reported,
      hasLeader: true,
      elapsedMs: 5000,
      nowMs: s * 1000,
    })
    before = tracks
    webhook = withDelivery(webhook, { ...news, setMs: 1, sentMs: s * 1000 })
    for (const { key } of news.began) sent.push(`${s} +${key}`)
    for (const { key } of news.ended) sent.push(`${s} -${key}`)
  }
  return sent
}

const down: Warning = { code: 'service-down', subject: 'a', message: '', hint: '', expected: true }
const onNode = (code: Warning['code']): Warning => ({ code, message: '', hint: '', nodes: [2] })

test('a brief warning is not sent', () => {
  expect(sentFor(s => [s % 600 < 20 && down])).toEqual([])
})

test('a lasting warning is sent once, although its text and its nodes change', () => {
  const sent = sentFor(s => [s <= 100 && { ...down, message: `for ${s} s`, nodes: [s] }])
  expect(sent).toEqual(['30 +service-down a', '130 -service-down a'])
})

test('each subject is a warning of its own', () => {
  const sent = sentFor(s => [down, s >= 100 && { ...down, subject: 'b' }])
  expect(sent).toEqual(['30 +service-down a', '130 +service-down b'])
})

test('quick flapping is one warning, and slow flapping becomes one', () => {
  expect(sentFor(s => [s % 20 < 10 && down])).toEqual(['60 +service-down a'])
  const slow = sentFor(s => [s % 120 < 45 && down])
  expect(slow).toEqual([
    '30 +service-down a',
    '70 -service-down a',
    '150 +service-down a',
    '220 -service-down a',
    '270 +service-down a',
  ])
})

test('the warning of a node does not end because the node is lost', () => {
  const sent = sentFor(s => [onNode(s < 100 ? 'disk-full' : 'voter-down')])
  expect(sent).toEqual(['30 +disk-full on node 2', '130 +voter-down on node 2'])
})

test('more warnings than fit into a message are all sent', () => {
  const many = Array.from({ length: 50 }, (_, at) => ({ ...down, subject: String(at) }))
  expect(sentFor(() => many)).toHaveLength(50)
})
