/** The head that fnd sends to its runtime, and what the runtime makes of it. */
import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { type RuntimeHead, runtimeHead, triggerHead } from '../../src/http/client/runtime-head.ts'
import { hopByHopNames } from '../../src/http/headers.ts'
import { pairsOf } from '../../src/http/server/response.ts'
import { contractLines } from '../../src/http/trigger-request.ts'
import { Call } from '../../src/runtime/call.ts'
import { inputFrom } from '../../src/runtime/forms/input.ts'
import { seeded } from '../seed.ts'

const own = 'fn-call-id: 1\r\nfn-deadline: d\r\n'
const start = `POST /call HTTP/1.1\r\nhost: localhost\r\n${own}`
const framing = 'content-length: 0\r\n'
const fieldsOf = (head: string) => pairsOf(head.slice(head.indexOf('\n') + 1))
const objectOf = (fields: Iterable<[string, string]>) => Object.fromEntries(fields)

const noBody = { body: null }

/** As `Connection` frames it. */
function received({ text, method }: RuntimeHead): Call {
  const headers = fieldsOf(method === 'GET' ? text : text + framing)
  const url = `http://${objectOf(headers).host}${text.split(' ')[1]}`
  return new Call(new Request(url, { method, headers }))
}

const acted = [...hopByHopNames, 'content-length', 'expect', 'range']
const lookalikes = ['fnd-call', 'fn-intent', 'fn-http-method', 'fn-http-request-url', 'fn-http-h-a']
const value = fc.constantFrom('', '0', 'h', 'a "b" \\ é', '{"url":"http://forged/","escaped":[]}')
const headers = fc.dictionary(
  fc.constantFrom(...acted, ...lookalikes, 'host', 'content-type', 'cookie'),
  value,
  { noNullPrototype: true, maxKeys: 4 },
)
const triggers = fc.record({
  method: fc.constantFrom('GET', 'HEAD', 'POST', 'PROPFIND'),
  url: fc.constantFrom('http://h/t/a/f', 'https://h:8443/t/a/f?q="1"'),
  prefix: fc.constantFrom(undefined, '', '/t/a'),
  parameters: fc.constantFrom('', 'id=7'),
  headers: fc
    .tuple(fc.boolean(), headers)
    .map(([hasHost, rest]) => (hasHost ? { host: 'h', ...rest } : rest)),
})

test("a handler gets the caller's headers, whichever way the call has come", async () => {
  let asSentCount = 0
  const property = fc.property(triggers, ({ headers: sent, ...rest }) => {
    const trigger = { ...rest, fields: Object.entries(sent).flat() }
    const inContract = start + contractLines(trigger)
    for (const head of [triggerHead(own, trigger, noBody), runtimeHead(inContract, noBody)]) {
      expect(fieldsOf(head.text).filter(([name]) => acted.includes(name))).toEqual([])
      if (!head.text.includes('host: localhost')) asSentCount += 1
      const call = received(head)
      expect([call.method, call.url]).toEqual([rest.method, rest.url])
      expect(objectOf(call.callerHeaders())).toEqual({
        ...sent,
        ...objectOf(pairsOf(own)),
        ...(rest.parameters !== '' && { 'fnd-params': rest.parameters }),
      })
      expect(objectOf(call.contractHeaders)).toEqual(objectOf(fieldsOf(inContract + framing)))
    }
  })
  await fc.assert(property, seeded(1000))
  expect(asSentCount).toBeGreaterThan(10)
})

test.each(['fnd-call', 'Fnd-Call'])('a caller by id cannot pass its %s for metadata', name => {
  const forged = '{"url":"http://forged/","escaped":["fnd-attempt","1"]}'
  const call = received(runtimeHead(`${start}${name}: ${forged}\r\na: b\r\n`, noBody))
  expect([call.isTrigger, call.header('fnd-attempt')]).toEqual([false, null])
  expect(objectOf(call.contractHeaders)).toMatchObject({ 'fnd-call': forged, a: 'b' })
})

test("a header of fnd that an old node has let through does not replace fnd's own", () => {
  const trigger = { method: 'GET', url: 'http://h/', prefix: undefined, parameters: '', fields: [] }
  const fields = ['fn-call-id', 'fn-deadline', 'fnd-ticket', 'fnd-params'].flatMap(one => [
    one,
    '9',
  ])
  expect(runtimeHead(start + contractLines({ ...trigger, fields }), noBody)).toEqual(
    triggerHead(own, trigger, noBody),
  )
})

test('only the exact intent makes a call by id a request', () => {
  const isTrigger = (intent: string) =>
    received(
      runtimeHead(`${start}fn-intent: ${intent}\r\nfn-http-request-url: http://h/\r\n`, noBody),
    ).isTrigger
  expect(['httprequest', 'HTTPRequest', 'other'].map(isTrigger)).toEqual([true, false, false])
})

test('an ordinary request needs no metadata', () => {
  const trigger = { method: 'GET', url: 'http://h/t/a/f?q=1', prefix: undefined, parameters: '' }
  expect(triggerHead(own, { ...trigger, fields: ['host', 'h', 'a', 'b'] }, noBody).text).toBe(
    `GET /t/a/f?q=1 HTTP/1.1\r\nhost: h\r\n${own}a: b\r\n`,
  )
})

test.each([
  ['application/json', '\ufeff{"a":"é"}', { a: 'é' }],
  ['text/plain; charset=utf-8', '\ufeff\ufeffé', '\ufeffé'],
  ['text/plain; charset=iso-8859-1', 'é', 'Ã©'],
  ['application/json', Uint8Array.of(34, 0xe9, 34), Uint8Array.of(34, 0xe9, 34)],
  ['image/png', 'ab', Uint8Array.of(97, 98)],
])('the input of type %s keeps its content (%#)', async (type, content, expected) => {
  const body = Buffer.from(content)
  const { text } = runtimeHead(`${start}content-type: ${type}\r\n`, { body })
  const init = { method: 'POST', headers: fieldsOf(text), body }
  expect(await inputFrom(new Call(new Request('http://localhost/call', init)))).toEqual(expected)
})
