/** Wherever bytes become text or digits become a number, nothing is lost. */
import { expect, test } from 'bun:test'
import { readJson } from '../../src/api/body.ts'
import { decodeText } from '../../src/base/text.ts'
import { keyJson } from '../../src/cli/flags/options.ts'
import { parseBatch } from '../../src/gateway/queued/batch.ts'
import type { Fn } from '../../src/model/objects.ts'
import { inputFrom } from '../../src/runtime/forms/input.ts'

const json = '{\n"name":"Zoë"}'
const latin1 = Buffer.from(json, 'latin1')
const post = (body: Uint8Array, type: string) =>
  new Request('http://x', { method: 'POST', body, headers: { 'content-type': type } })

test.each([
  ['a named charset', latin1, 'application/json; charset=ISO-8859-1'],
  ['UTF-8 that is labelled as Latin-1', Buffer.from(json), 'text/plain; charset=ISO-8859-1'],
  ['UTF-16', Buffer.from(`\ufeff${json}`, 'utf16le'), 'application/json'],
])('the API reads %s', async (_, body, type) => {
  expect(await readJson(post(body, type), 100)).toEqual({ name: 'Zoë' })
})

test('the API refuses other bytes, and names their line', async () => {
  await expect(readJson(post(latin1, ''), 100)).rejects.toThrow('line 2 is not valid UTF-8')
  await expect(readJson(post(Bun.gzipSync(json), ''), 100)).rejects.toThrow('compressed with gzip')
})

test('a file in Latin-1 is refused with its line', () => {
  expect(() => decodeText(latin1)).toThrow('not valid UTF-8 at line 2')
})

test.each(['application/json', 'text/csv', 'text/plain; charset=utf-8', 'text/plain; charset=x'])(
  'a function gets the bytes of %s that is not text',
  async type => {
    expect(await inputFrom({ request: post(latin1, type), hasBody: true, isUtf8: false })).toEqual(
      new Uint8Array(latin1),
    )
  },
)

test.each([
  ['{"body":"Zo\\udceb"}', 'line 1: body has half of a surrogate pair'],
  ['{"body_base64":"AAECA"}', 'line 1: body_base64 must be Base64'],
])('the batch %s is refused', (line, message) => {
  const context = { fn: {} as Fn, headers: new Headers(), callbackHosts: [], nowMs: 0 }
  expect(() => parseBatch(line, context)).toThrow(message)
})

test('--annotation keeps the digits of a number', () => {
  expect(JSON.stringify(keyJson('id=[9007199254740993]'))).toBe('{"id":[9007199254740993]}')
})
