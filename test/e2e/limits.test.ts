/** Every limit of configuration.md that a caller can reach, and the response at that limit. */

import { beforeAll, describe, expect, test } from 'bun:test'
import { until } from '../until.ts'
import { type Deployed, Fnd, parseRawResponse, RawConnection, raw, sharedFnd } from './fnd.ts'
import { holdCalls } from './held-calls.ts'
import { upload } from './transfer.ts'

const fnd = sharedFnd({
  FN_MAX_REQUEST_SIZE: '100000',
  FN_MAX_RESPONSE_SIZE: '200000',
  FN_MAX_HDR_RESPONSE_SIZE: '4096',
  FN_MAX_REQUEST_HEADER_SIZE: '65536',
})
let fn: Deployed

beforeAll(async () => {
  const settings = { 'max-instances': 1 }
  fn = await fnd.deploy('contract', { fixture: 'contract.js', form: 'fdk' }, { settings })
})

const head = (lines: string) => `POST /t/e2e/contract HTTP/1.1\r\nhost: f\r\n${lines}`

function call(lines: string, path = '/t/e2e/contract') {
  const request = `POST ${path} HTTP/1.1\r\nhost: f\r\nconnection: close\r\n${lines}\r\n`
  return raw(fnd.port, request)
}

function callWithResponse(bytes: string) {
  return call(`x-do: send\r\nx-send: ${Buffer.from(bytes).toString('base64')}\r\n`)
}

async function expectServed({ url } = fn): Promise<void> {
  const response = await fetch(url, { method: 'POST', body: 'x'.repeat(100_000) })
  expect(response.status).toBe(200)
  await response.arrayBuffer()
}

describe('a request', () => {
  test('with a length over the limit gets 413, naming length and limit', async () => {
    for (const path of ['/t/e2e/contract', `/invoke/${fn.id}`]) {
      const rawResponse = await call('content-length: 100001\r\n', path)
      expect(rawResponse.status).toBe(413)
      expect(JSON.parse(rawResponse.body)).toMatchObject({
        message: 'Content-Length too large for this server, 100001 > max 100000',
      })
    }
    await expectServed()
  })

  test('with chunks that exceed the limit gets 413', async () => {
    const lines = 'x-do: count\r\n'
    const rawResponse = await upload(fnd.port, head(lines), 1 << 20, { isChunked: true })
    expect(rawResponse.status).toBe(413)
    expect(rawResponse.tail).toContain('Request content too large')
    await expectServed()
  })

  test('with chunks within the limit is served', async () => {
    const rawResponse = await upload(fnd.port, head('x-do: count\r\n'), 64 * 1024, {
      isChunked: true,
    })
    expect(rawResponse.status).toBe(200)
    expect(rawResponse.tail).toEndWith('65536')
  })

  test('with two lengths, or a length and chunks, never reaches a function', async () => {
    const before = (await (await fetch(fn.url, { headers: { 'x-do': 'seen' } })).json()) as {
      calls: number
    }
    for (const framing of [
      'content-length: 5\r\ncontent-length: 6\r\n',
      'content-length: 5\r\ntransfer-encoding: chunked\r\n',
      'content-length: -5\r\n',
      'content-length: 5, 5\r\n',
      'content-length: 0x5\r\n',
      'transfer-encoding: gzip\r\n',
    ]) {
      using connection = new RawConnection(fnd.port)
      connection.send(head(`connection: close\r\n${framing}\r\nhello0\r\n\r\n`))
      const rawResponse = parseRawResponse(await connection.read(undefined))
      expect({ framing, isRefused: !(rawResponse.status < 400) }).toEqual({
        framing,
        isRefused: true,
      })
      expect(rawResponse.status === 502 || rawResponse.status === 500).toBe(false)
    }
    const after = await (await fetch(fn.url, { headers: { 'x-do': 'seen' } })).json()
    expect(after).toMatchObject({ calls: before.calls + 1 })
  })

  test('with headers over the limit gets 431', async () => {
    expect((await call(`x-big: ${'x'.repeat(60_000)}\r\n`)).status).toBe(200)
    expect((await call(`x-big: ${'x'.repeat(66_000)}\r\n`)).status).toBe(431)
    expect((await call(`x-big: ${'x'.repeat(2_000_000)}\r\n`)).status).toBe(431)
    const many = Array.from({ length: 300 }, (_, i) => `x-${i}: 1\r\n`).join('')
    expect((await call(many)).status).toBe(431)
    await expectServed()
  })

  test('may have 16 KiB of headers by default', async () => {
    await using plain = await Fnd.start()
    const sized = (bytes: number) =>
      raw(
        plain.port,
        `GET / HTTP/1.1\r\nhost: f\r\nconnection: close\r\nx-big: ${'x'.repeat(bytes)}\r\n\r\n`,
      )
    expect((await sized(16_000)).status).toBe(200)
    expect((await sized(17_000)).status).toBe(431)
  })
})

describe('a response', () => {
  test('with a length over the limit gives 502', async () => {
    const rawResponse = await callWithResponse('HTTP/1.1 200 OK\r\ncontent-length: 200001\r\n\r\n')
    expect(rawResponse.status).toBe(502)
    expect(JSON.parse(rawResponse.body)).toMatchObject({
      message: 'function response body too large',
    })
    await expectServed()
  })

  test('with chunks over the limit gives 502, or is cut off once started', async () => {
    const lines = 'x-do: download\r\nx-bytes: 1000000\r\nx-framing: chunked\r\n'
    const rawResponse = await call(lines)
    if (rawResponse.status === 200) expect(rawResponse.body).not.toEndWith('0\r\n\r\n')
    else
      expect(JSON.parse(rawResponse.body)).toMatchObject({
        message: 'function response body too large',
      })
    await expectServed()
  })

  test('at the limit passes', async () => {
    const rawResponse = await call('x-do: download\r\nx-bytes: 200000\r\n')
    expect(rawResponse.status).toBe(200)
  })

  test('with headers over the limit gives 502', async () => {
    const big = `x-big: ${'x'.repeat(5000)}\r\n`
    for (const bytes of [
      `HTTP/1.1 200 OK\r\n${big}content-length: 0\r\n\r\n`,
      `HTTP/1.1 200 OK\r\n${big}`,
    ]) {
      const rawResponse = await callWithResponse(bytes)
      expect(rawResponse.status).toBe(502)
      expect(JSON.parse(rawResponse.body)).toMatchObject({
        message: 'function response header too large',
      })
    }
    await expectServed()
  })
})

describe('waiting calls', () => {
  test('get 503 after FND_WAIT_TIMEOUT, and their number is limited', async () => {
    await using own = await Fnd.start({ FND_WAIT_TIMEOUT: '2s', FND_MAX_WAITING_PER_FN: '3' })
    const settings = { 'max-instances': 1 }
    const one = await own.deploy('one', { fixture: 'contract.js', form: 'fdk' }, { settings })
    // On a slow machine, the start takes longer than a call may wait.
    await until(async () => (await fetch(one.url)).ok, 'the function is warm')
    using held = holdCalls()
    const running = fetch(one.url, held.init)
    await until(async () => (await own.describe(one.id)).busy === 1, 'the call runs')
    const startedMs = performance.now()
    const outcomes = await Promise.all(
      Array.from({ length: 6 }, async () => {
        const response = await fetch(one.url)
        const ms = performance.now() - startedMs
        expect(response.headers.has('fn-call-id')).toBe(true)
        return { status: response.status, retry: response.headers.get('retry-after'), ms }
      }),
    )
    expect(outcomes.map(({ status }) => status)).toEqual(Array(6).fill(503))
    expect(outcomes.map(({ retry }) => retry)).toEqual(Array(6).fill('15'))
    expect(outcomes.filter(({ ms }) => ms >= 1990)).toHaveLength(3)
    held.release()
    expect(await (await running).text()).toBe('late')
    await expectServed(one)
  })
})

describe('an idle connection', () => {
  test('is closed after FND_HTTP_IDLE_TIMEOUT, but not while its call runs', async () => {
    await using own = await Fnd.start({ FN_HTTP_IDLE_TIMEOUT: '1s' })
    await own.deploy('contract', { fixture: 'contract.js', form: 'fdk' })
    using connection = new RawConnection(own.port)
    connection.send(head('x-do: late\r\nx-ms: 6000\r\n\r\n'))
    expect(await connection.read(/late$/, 20_000)).toStartWith('HTTP/1.1 200')
    expect(connection.isEnded).toBe(false)
    // No more data arrives, and the connection closes.
    await connection.read(undefined, 20_000)
    expect(connection.isEnded).toBe(true)
  })
})
