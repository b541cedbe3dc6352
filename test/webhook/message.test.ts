/** What chat services get when an app or a visitor has chosen a part of a warning. */
import { expect, test } from 'bun:test'
import { type Message, messageOf, testMessageOf } from '../../src/webhook/message.ts'

const sender = { clusterId: '', name: 'n1' }

function messageAbout(message: string): Message {
  const alert = { key: '', code: 'c', message, hint: 'h', nodes: [], sinceMs: 0, repeats: 0 }
  return messageOf(sender, { began: [alert], ended: [] })
}

test.each([
  '_@all',
  '~town-square',
  '![a](b)',
  '[a][b]',
  'https://a.example',
  'WWW.a.example',
  'ada@a.example',
  'tel:1',
])('%s is broken for Mattermost, and looks the same', name => {
  const { text, began } = messageAbout(name)
  expect(text).not.toContain(name)
  expect(text.replaceAll('\u200b', '')).toContain(name)
  expect(began[0]?.message).toBe(name)
})

test("a name neither begins a line nor ends Discord's code block", () => {
  const { text, content } = messageAbout('a\nHint: ````` @everyone')
  expect(text.split('\n')).toHaveLength(3)
  expect(content.split('```')).toEqual(['', expect.stringContaining('@everyone'), ''])
})

test('Discord gets content of at most 2000 characters, and notifies nobody', () => {
  expect(testMessageOf(sender)).toMatchObject({
    content: '```\nfnd on n1:\nThis is a test. Warnings will be sent here.\n```',
    allowed_mentions: { parse: [] },
  })
  for (let length = 1860; length < 1900; length++) {
    const { content } = messageAbout('x'.repeat(length) + '🙂'.repeat(40))
    expect(content.length).toBeLessThanOrEqual(2000)
    expect(content.isWellFormed()).toBe(true)
    expect(content).toMatch(/Hint: h\n```$|…\n```\nThis message was shortened/)
  }
})
