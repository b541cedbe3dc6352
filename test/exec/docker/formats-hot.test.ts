/** Tests the formats `http` and `json`: consecutive calls over stdin and stdout of one process. */

import { describe, expect, test } from 'bun:test'
import type { ExchangeFailure } from '../../../src/http/client/exchange-error.ts'
import { until } from '../../until.ts'
import {
  bytesOf,
  call,
  exitOf,
  fndLines,
  headOf,
  limits,
  mib,
  openHot,
  openOver,
  spawn,
  stdioOf,
  streamOf,
  useBridges,
} from './bridge-harness.ts'

useBridges()

describe('http', () => {
  test('consecutive calls use one process', async () => {
    const { client } = openHot('http')
    for (let i = 0; i < 3; i++) {
      const head = headOf('/t/demo/about?q=1', ['fn-http-h-x-own: a', 'content-type: a/b'], 'PUT')
      const { body, headers } = await call(client, { head, body: Buffer.from(`call ${i}`) })
      expect(headers).toMatchObject({ 'fn-http-status': '200', 'content-type': 'application/json' })
      const seen = JSON.parse(body.toString())
      expect(seen).toMatchObject({ method: 'PUT', url: '/t/demo/about?q=1', body: `call ${i}` })
      expect(seen.headers).toContainEqual(['X-Own', 'a'])
      expect(seen.headers).toContainEqual(['Content-Type', 'a/b'])
      expect(seen.headers).toContainEqual(['Fn_call_id', '01CALL'])
      expect(seen.headers).toContainEqual(['Content-Length', '6'])
    }
  })

  test("the function's status and headers reach the caller", async () => {
    const { client } = openHot('http')
    const triggered = await call(client, { head: headOf('/t/demo/status') })
    expect(triggered).toMatchObject({ status: 200, length: 3, fault: null })
    expect(triggered.body.toString()).toBe('tea')
    expect(triggered.headers).toEqual({
      'content-type': 'text/plain; charset=utf-8',
      'fn-http-status': '418',
      'Fn-Http-H-X-Own': 'a',
    })
    const invoked = await call(client, { head: `${fndLines}act: status\r\n` })
    expect(invoked.headers).toMatchObject({ 'fn-http-status': '418', 'X-Own': 'a' })
  })

  test.each([
    ['untyped', '<html>hi</html>', 'text/html; charset=utf-8'],
    ['empty', '', undefined],
    ['chunked', 'abcdefg', 'text/plain; charset=utf-8'],
    ['bare', 'ok', 'text/plain; charset=utf-8'],
  ])('a response that is %s is read', async (act, text, type) => {
    const { client } = openHot('http')
    const { body, headers, fault } = await call(client, { head: headOf(`/t/demo/${act}`) })
    expect({ text: body.toString(), type: headers['content-type'], fault }).toEqual({
      text,
      type,
      fault: null,
    } as never)
    const next = await call(client)
    expect(next.fault).toBeNull()
  })

  test('a request body without a length is passed on', async () => {
    const { client } = openHot('http')
    const short = streamOf([Buffer.from('a'), Buffer.from('bc')])
    const one = await call(client, { head: headOf('/t/demo/about'), body: short })
    expect(JSON.parse(one.body.toString()).headers).toContainEqual(['Content-Length', '3'])
    const piece = bytesOf(100_000)
    const long = streamOf(Array.from({ length: 20 }, () => piece))
    const two = await call(client, { head: headOf('/t/demo/echo'), body: long })
    expect(two.body.length).toBe(2_000_000)
    expect(two.body.equals(Buffer.concat(Array.from({ length: 20 }, () => piece)))).toBe(true)
    const three = await call(client, { head: headOf('/t/demo/echo'), body: Buffer.from('x') })
    expect(three.body.toString()).toBe('x')
  })

  test('large bodies pass in both directions', async () => {
    const { client } = openHot('http')
    const body = bytesOf(5 * mib)
    for (let i = 0; i < 2; i++) {
      const head = headOf('/t/demo/echo')
      const response = await call(client, { head, body: streamOf([body]), length: body.length })
      expect(response.length).toBe(body.length)
      expect(response.body.equals(body)).toBe(true)
    }
  })

  test('a response may last until the container exits', async () => {
    const { client, bridge } = openHot('http')
    const { body, headers, length, fault } = await call(client, { head: headOf('/t/demo/close') })
    expect({ text: body.toString(), fault }).toEqual({ text: 'until the end', fault: null })
    expect([headers['content-type'], length]).toEqual(['a/b', undefined])
    expect(await bridge.broken).toBe('stdout was closed')
  })

  test.each([
    ['garbage', 'function-response-invalid', /^invalid http response .*"hello, I am no HTTP"$/],
    ['head', 'function-headers-too-large', /too large$/],
  ])('%s is refused, and the container is unfit', async (act, code, expectedText) => {
    const { client, bridge } = openHot('http')
    const { status, refusal } = await call(client, { head: headOf(`/t/demo/${act}`) })
    expect({ status, code: refusal?.code }).toEqual({ status: 500, code } as never)
    expect(refusal?.message).toMatch(expectedText)
    await bridge.broken
    expect((await call(client)).fault).toBe('closed')
  })

  test('an invalid chunk fails the response', async () => {
    const { client, bridge } = openHot('http')
    const { refusal } = await call(client, { head: headOf('/t/demo/bad-chunk') })
    expect(refusal?.message).toContain('malformed chunked encoding')
    await bridge.broken
  })

  test.each([
    ['half', 200],
    ['exit', 0],
  ])('a container that exits mid-call (%s) breaks the connection', async (act, status) => {
    const { client, bridge } = openHot('http')
    const outcome = await call(client, { head: headOf(`/t/demo/${act}`) })
    expect(outcome).toMatchObject({ fault: 'closed', refusal: undefined })
    // The client decides whether the head of a partial response is delivered before the failure.
    expect([0, status]).toContain(outcome.status)
    await bridge.broken
  })

  test('extra bytes after a response make the container unfit', async () => {
    const { client, bridge } = openHot('http')
    const { body } = await call(client, { head: headOf('/t/demo/more') })
    expect(body.toString()).toBe('ok')
    expect(await bridge.broken).toBe('unexpected output after the response')
    expect((await call(client)).fault).toBe('closed')
  })

  test('output between calls makes the container unfit', async () => {
    const { client, bridge, child } = openHot('http')
    const head = headOf('/t/demo/signalled')
    expect((await call(client, { head, body: Buffer.from('a') })).body.toString()).toBe('a')
    child.kill('SIGUSR2')
    expect(await bridge.broken).toBe('unexpected output between calls')
  })

  test('the exit of an idle container is detected', async () => {
    const { client, bridge, child } = openHot('http')
    await call(client)
    child.kill('SIGKILL')
    expect(await bridge.broken).toBe('stdout was closed')
  })

  test('a caller that disconnects makes the container unfit', async () => {
    const { client, bridge, child } = openHot('http')
    const request = { body: Buffer.from('x'), length: undefined }
    let fault: ExchangeFailure | null = null
    const exchange = client.exchange(headOf('/t/demo/hang'), request, {
      onResponse: () => undefined,
      onExchangeFinished: (_, why) => {
        fault = why
      },
    })
    const broken = bridge.broken
    let isBroken = false
    void broken.then(() => {
      isBroken = true
    })
    await Bun.sleep(50)
    expect(isBroken).toBe(false)
    exchange.abort('aborted')
    expect(await broken).toBe('the caller disconnected during a call')
    expect(fault).toBe('aborted' as never)
    child.kill()
    expect((await call(client)).fault).toBe('closed')
  })

  test('closing aborts a running call', async () => {
    const { client, bridge } = openHot('http')
    const outcome = call(client, { head: headOf('/t/demo/hang') })
    await Bun.sleep(50)
    bridge.close()
    expect((await outcome).fault).toBe('closed')
  })

  test('the limit on the response body is enforced', async () => {
    const { client } = openHot('http', {}, { ...limits, bodyBytesMax: 1000 })
    const outcome = await call(client, { head: headOf('/t/demo/echo'), body: bytesOf(2000) })
    expect(outcome.fault).toBe('body-too-large')
  })

  test('a function that reads slowly applies backpressure to the caller', async () => {
    let taken = 0
    const gate = Promise.withResolvers<void>()
    const stdout = new TransformStream<Uint8Array, Uint8Array>()
    const write = async (bytes: Uint8Array) => {
      await gate.promise
      taken += bytes.length
    }
    const { client } = openOver(
      { stdin: { write, end: () => undefined }, stdout: stdout.readable },
      { format: 'http' },
    )
    let sent = 0
    const length = 64 * mib
    const body = new ReadableStream<Uint8Array>({
      pull: controller => {
        if (sent === length) return controller.close()
        sent += mib
        controller.enqueue(bytesOf(mib))
      },
    })
    const outcome = call(client, { head: headOf('/t/demo/echo'), body, length })
    await until(() => sent > 0, 'some of the body is sent')
    await Bun.sleep(300)
    expect(sent).toBeLessThan(16 * mib)
    gate.resolve()
    await until(() => taken > length, 'the whole body arrives')
    const writer = stdout.writable.getWriter()
    await writer.write(Buffer.from('HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok'))
    expect((await outcome).body.toString()).toBe('ok')
  })
})

describe('the http format of IronFunctions', () => {
  const spec = { dialect: 'iron', env: { 'my-key': 'v' } } as const

  test('passes the environment in headers, and uses only the response body', async () => {
    const { client } = openHot('http', spec)
    const request = { head: headOf('/t/demo/path', ['fn-http-h-act: status']), body: null }
    const { headers, body } = await call(client, request)
    const seen = JSON.parse(body.toString())
    expect(headers).toEqual({
      'content-type': 'text/plain; charset=utf-8',
    })
    expect(seen).toMatchObject({ method: 'GET', url: '/' })
    expect(seen.headers).toContainEqual(['My_key', 'v'])
    expect(seen.headers).toContainEqual(['Method', 'POST'])
    expect(seen.headers).toContainEqual(['Route', '/path'])
    expect(seen.headers).toContainEqual(['Header_act', 'status'])
    expect(seen.headers).toContainEqual(['Task-Id', '01CALL'])
  })

  test('takes the payload of a GET from its query, and refuses endless bodies', async () => {
    const { client } = openHot('http', spec)
    const get = await call(client, { head: headOf('/t/demo/x?payload=hi%20you', [], 'GET') })
    expect(JSON.parse(get.body.toString()).body).toBe('hi you')
    const long = streamOf(Array.from({ length: 20 }, () => bytesOf(100_000)))
    const { status, refusal } = await call(client, { body: long })
    expect({ status, code: refusal?.code }).toEqual({ status: 502, code: 'request-body-too-large' })
    expect((await call(client)).status).toBe(200)
  })
})

describe('json', () => {
  const withBody = (act: string) => ({ body: Buffer.from(act) })

  test('consecutive calls use one process', async () => {
    const { client } = openHot('json')
    for (let i = 0; i < 3; i++) {
      const { body } = await call(client, withBody('about'))
      expect(JSON.parse(body.toString())).toMatchObject({
        call_id: '01CALL',
        body: 'about',
        protocol: { type: 'http', method: 'POST', request_url: 'http://fnd.test/t/demo/about' },
      })
    }
  })

  test('status, headers and body reach the caller', async () => {
    const { client } = openHot('json')
    const { headers, body } = await call(client, withBody('status'))
    expect(body.toString()).toBe('tea "}{" \\')
    expect(headers).toMatchObject({
      'content-type': 'x/y',
      'fn-http-status': '418',
      'Fn-Http-H-X-Own': 'b',
    })
    const untyped = await call(client, withBody('untyped'))
    expect(untyped.headers['content-type']).toBe('text/plain; charset=utf-8')
    expect((await call(client, withBody('pieces'))).body.toString()).toBe('slow ä')
  })

  test('bodies of a megabyte pass', async () => {
    const { client } = openHot('json')
    const body = Buffer.from('ä"\\\n'.repeat(200_000))
    for (const sent of [body, streamOf([body])]) {
      const response = await call(client, { body: sent })
      expect(response.body.equals(body)).toBe(true)
    }
  })

  test('a body over the limit is refused, and the container is kept', async () => {
    const { client } = openHot('json')
    const pieces = Array.from({ length: 17 }, () => bytesOf(mib))
    for (const length of [undefined, 17 * mib]) {
      const outcome = await call(client, {
        body: streamOf(pieces),
        length,
      })
      expect(outcome).toMatchObject({ status: 502, fault: null })
      expect(outcome.refusal).toMatchObject({ code: 'request-body-too-large', status: 413 })
    }
    expect((await call(client, withBody('untyped'))).body.toString()).toBe('text')
  })

  test.each([
    ['garbage', /^invalid json response from function err: invalid character 'h' looking/],
    ['broken', /^invalid json response from function err: .+/],
    ['list', /^invalid json response from function err: "body" must be a string$/],
  ])('%s is refused, and the container is unfit', async (act, expectedText) => {
    const { client, bridge } = openHot('json')
    const { status, refusal } = await call(client, withBody(act))
    expect(status).toBe(500)
    expect(refusal).toMatchObject({ code: 'function-response-invalid', status: 502 })
    expect(refusal?.message).toMatch(expectedText)
    await bridge.broken
    expect((await call(client)).fault).toBe('closed')
  })

  test('a response over the limit is refused', async () => {
    const { client, bridge } = openHot('json')
    const { refusal } = await call(client, withBody('flood'))
    expect(refusal).toMatchObject({ code: 'function-body-too-large', status: 502 })
    await bridge.broken
  })

  test.each(['half', 'exit'])('a container that exits mid-call (%s) fails the call', async act => {
    const { client, bridge } = openHot('json')
    const outcome = await call(client, withBody(act))
    expect(outcome).toMatchObject({ status: 0, fault: 'closed' })
    await bridge.broken
  })

  test('extra bytes after a response make the container unfit', async () => {
    const { client, bridge } = openHot('json')
    expect((await call(client, withBody('more'))).body.toString()).toBe('one')
    expect(await bridge.broken).toBe('unexpected output after the response')
  })
})

test.each(['http', 'json'] as const)('%s: the caller gets the exit code', async format => {
  const child = spawn(['sh', '-c', 'read line; exit 7'])
  const { client, bridge } = openOver(stdioOf(child), { format }, limits, exitOf(child))
  const { status, refusal } = await call(client)
  expect([status, refusal?.message]).toEqual([500, 'function failed: exit code 7'])
  await bridge.broken
})
