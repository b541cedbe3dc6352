import { afterEach, beforeEach, describe, expect, test } from 'bun:test'
import { connect } from 'node:net'
import { Elysia } from 'elysia'
import { logsApi } from '../../src/api/functions/logs.ts'
import { routerOf } from '../../src/api/handlers.ts'
import { FndError } from '../../src/base/errors.ts'
import { systemClock } from '../../src/base/time/clock.ts'
import { CallOutput } from '../../src/logs/local/output.ts'
import { until } from '../until.ts'
import { loneLogs } from './lone.ts'

const callId = '01TEST00000000000000000001'
const encoder = new TextEncoder()

const appId = 'A'.repeat(26)
let output: CallOutput
let port: number
let url: string
let stopServer: () => Promise<unknown>

// Some tests add lines, and others expect the newest line of the whole log.
beforeEach(() => {
  output = new CallOutput({
    limits: { callLogBytesMax: 64 << 20, logBytesMax: 1 << 30 },
    clock: systemClock,
  })
  const api = new Elysia()
    .onError(({ error, set }) => {
      set.status = error instanceof FndError ? error.status : 500
      return { message: String(error) }
    })
    .use(
      routerOf(
        logsApi({
          logs: loneLogs(output),
          hasFn: fnId => fnId.startsWith('f'),
          readableApps: request => request.headers.get('apps')?.split(','),
          heartbeatMs: 20,
        }),
      ),
    )
    .listen({ port: 0, hostname: '127.0.0.1' })
  port = api.server?.port ?? 0
  url = `http://127.0.0.1:${port}/fnd/v1`

  stopServer = () => api.stop(true)
  output.open('i1', { appId, appName: 'shop', fnId: 'f1', fnName: 'pay' })
  output.begin('i1', 'f1', callId)
  for (let line = 0; line < 200; line += 1) write('i1', `line ${line} é\n`)
})

afterEach(() => stopServer())

function write(instanceId: string, text: string): void {
  void output.output(instanceId, 'stdout', encoder.encode(text))
}

function parse(text: string): { text: string; cursor: string }[] {
  return text
    .split('\n')
    .filter(line => line !== '')
    .map(line => JSON.parse(line))
}

describe('stored output', () => {
  test('of a function: the newest lines, one object a line', async () => {
    const response = await fetch(`${url}/fns/f1/logs?lines=2`)
    expect(response.headers.get('content-type')).toBe('application/x-ndjson')
    const lines = parse(await response.text())
    expect(lines).toEqual(
      ['line 198 é', 'line 199 é'].map(text => ({
        app: 'shop',
        app_id: appId,
        fn: 'pay',
        fn_id: 'f1',
        call_id: callId,
        node: 1,
        time: expect.any(String),
        stream: 'stdout',
        text,
        cursor: expect.any(String),
        process: null,
        version: null,
      })),
    )
    expect(parse(await (await fetch(`${url}/fns/f1/logs`)).text()).length).toBe(100)
    expect(await (await fetch(`${url}/fns/f-silent/logs`)).text()).toBe('')
  })

  test('of a call: all lines', async () => {
    expect(parse(await (await fetch(`${url}/calls/${callId}/log`)).text()).length).toBe(200)
  })

  test('unknown ids and bad numbers are refused', async () => {
    const statuses = [
      'fns/none/logs',
      'calls/none/log',
      'fns/f1/logs?lines=x',
      'fns/f1/logs?follow=2',
    ]
    const answers = await Promise.all(statuses.map(path => fetch(`${url}/${path}`)))
    expect(answers.map(response => response.status)).toEqual([404, 404, 400, 400])
  })
})

describe('searching', () => {
  const textsOf = async (path: string, headers = {}) =>
    parse(await (await fetch(`${url}/${path}`, { headers })).text()).map(({ text }) => text)

  test('pages backward by cursor, and says when older lines are left', async () => {
    const pages: [number, string | null][] = []
    let seen: string[] = []
    for (let before = ''; pages.at(-1)?.[1] !== null;) {
      const query = `app_id=${appId}&grep=LINE+1&ignore_case=1&lines=37&before=${before}`
      const response = await fetch(`${url}/logs?${query}`)
      const lines = parse(await response.text())
      pages.push([lines.length, response.headers.get('fnd-truncated')])
      seen = [...lines.map(({ text }) => text), ...seen]
      before = lines[0]?.cursor ?? ''
    }
    expect(pages).toEqual([
      [37, 'true'],
      [37, 'true'],
      [37, null],
    ])
    expect(seen).toEqual(await textsOf('logs?grep=line+1&since=1h'))
  })

  test('every route shows only the apps that the caller may read', async () => {
    const paths = ['logs?lines=1', `logs?lines=1&app_id=${appId}`, 'fns/f1/logs?lines=1']
    for (const path of paths) {
      expect(await textsOf(path, { apps: appId })).toEqual(['line 199 é'])
      expect(await textsOf(path, { apps: 'other' })).toEqual([])
    }
    const call = await fetch(`${url}/calls/${callId}/log`, { headers: { apps: 'other' } })
    expect(call.status).toBe(404)
  })

  test.each([
    ['app_id=shop', 'app_id must be an id'],
    ['since=2026-02-30', 'since must be a duration or time'],
    ['since=2026', 'since must be a duration or time'],
    ['since=1h&until=2h', 'since must be earlier than until'],
    ['until=1h&follow=1', 'follow cannot be combined'],
    ['stream=both', 'stream must be stdout or stderr'],
    ['version=latest', 'version must be the number of a version'],
    ['before=7', 'before must be the cursor'],
    ['lines=100001', 'from 0 to 100000, or all'],
  ])('refuses %s', async (query, message) => {
    const response = await fetch(`${url}/logs?${query}`)
    expect([response.status, await response.text()]).toEqual([
      400,
      expect.stringContaining(message),
    ])
  })
})

describe('following', () => {
  test('sends past lines, new lines and heartbeats until the client disconnects', async () => {
    const abort = new AbortController()
    const response = await fetch(`${url}/fns/f1/logs?follow=1&lines=1`, { signal: abort.signal })
    await until(() => output.stats.followers === 1)
    let text = ''
    const reading = (async () => {
      for await (const chunk of response.body ?? []) text += new TextDecoder().decode(chunk)
    })()
    const ended = reading.then(
      () => 'ended',
      () => 'aborted',
    )
    await until(() => text.includes('line 199'))
    write('i1', 'something new\n')
    await until(() => text.includes('something new'))
    await until(() => text.includes('\n\n\n'))
    expect(parse(text).map(line => line.text)).toEqual(['line 199 é', 'something new'])
    abort.abort()
    await until(() => output.stats.followers === 0)
    expect(await ended).toBe('aborted')
  })

  test.each(['logs', 'fns/f1/logs'])('%s tells nginx to pass each line on at once', async path => {
    const abort = new AbortController()
    const { status, headers } = await fetch(`${url}/${path}?follow=1&lines=1`, abort)
    await until(() => output.stats.followers > 0)
    abort.abort()
    await until(() => output.stats.followers === 0)
    expect([status, headers.get('x-accel-buffering')]).toEqual([200, 'no'])
  })

  test('a client that does not read loses lines, and memory stays bounded', async () => {
    output.begin('i2', 'f2', '01TEST00000000000000000002')
    let received = ''
    const socket = connect(port, '127.0.0.1', () => {
      socket.write('GET /fnd/v1/fns/f2/logs?follow=1 HTTP/1.1\r\nHost: fnd\r\n\r\n')
    })
    socket.pause()
    await until(() => output.stats.followers === 1)
    const line = `${'x'.repeat(999)}\n`
    for (let sent = 0; sent < 300; sent += 1) {
      write('i2', line.repeat(100))
      if (sent % 10 === 0) await Bun.sleep(1)
    }
    write('i2', 'the last line\n')
    socket.on('data', chunk => {
      received += chunk.toString()
    })
    socket.resume()
    await until(() => received.includes('the last line'))
    expect(received).toMatch(/\d+ lines were dropped/)
    socket.destroy()
    await until(() => output.stats.followers === 0)
  })
})

test('HEAD with follow=1 responds without subscribing', async () => {
  const before = output.stats.followers
  const response = await fetch(`${url}/fns/f1/logs?follow=1`, { method: 'HEAD' })
  expect(response.status).toBe(200)
  expect(response.headers.get('content-type')).toBe('application/x-ndjson')
  expect(output.stats.followers).toBe(before)
})
