import { expect, test } from 'bun:test'
import { plainRequest } from '../../src/http/plain.ts'

test('calls in a row keep their own id, method, URL and headers', () => {
  for (const [at, user] of ['ada', 'ada', 'bob', 'ada'].entries()) {
    const method = at % 2 === 0 ? 'GET' : 'PUT'
    const own = `fn-call-id: ${at}\r\nfn-deadline: d\r\nfnd-ticket: ${at}\r\n`
    const { head } = plainRequest(
      `POST /call HTTP/1.1\r\nhost: localhost\r\n${own}fn-intent: httprequest\r\n` +
        `fn-http-method: ${method}\r\nfn-http-request-url: http://h/t/a/${at}\r\n` +
        `fnd-prefix: /t/a\r\nfn-http-h-host: h\r\nfn-http-h-cookie: ${user}\r\n`,
    )
    const rest = `cookie: ${user}\r\nx-forwarded-prefix: /t/a\r\n`
    expect(head).toBe(`${method} /${at} HTTP/1.1\r\nhost: h\r\n${own}${rest}`)
  }
})
