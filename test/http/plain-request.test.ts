import { expect, test } from 'bun:test'
import { plainHead } from '../../src/http/client/plain.ts'
import { contractLines, parseContractLines } from '../../src/http/trigger-request.ts'

const own = 'fn-call-id: 1\r\nfn-deadline: d\r\n'
const trigger = {
  method: 'PUT',
  url: 'http://h/t/a/7/x?q=1',
  prefix: '/t/a/7',
  parameters: 'id=7',
  fields: ['host', 'h', 'content-type', 'text/csv', 'x-empty', '', 'x-time', '12: 30'],
}

test("an app gets the caller's request relative to its address", () => {
  expect(plainHead(own, trigger)).toBe(
    `PUT /x?q=1 HTTP/1.1\r\nhost: h\r\n${own}content-type: text/csv\r\nx-empty: \r\n` +
      'x-time: 12: 30\r\nx-forwarded-prefix: /t/a/7\r\nfnd-params: id=7\r\n',
  )
})

test('a caller cannot set the headers that fnd sets', () => {
  const names = ['fn-call-id', 'fn-deadline', 'fnd-ticket', 'fnd-url', 'fnd-params']
  const sent = [...names, 'x-forwarded-prefix', 'content-length'].flatMap(name => [name, '9'])
  const fields = [...trigger.fields, ...sent]
  expect(plainHead(own, { ...trigger, fields })).toBe(plainHead(own, trigger))
})

test.each([
  trigger,
  { ...trigger, prefix: '' },
  { ...trigger, prefix: undefined, parameters: '', fields: [] },
  { ...trigger, fields: ['fn-http-method', 'GET', 'fnd-prefix', '/', 'fn-http-h-a', 'b'] },
])('a request is the same after a peer or the queue has carried it (%#)', sent => {
  expect(parseContractLines(own + contractLines(sent))).toEqual({ own, trigger: sent })
})
