import { afterAll, describe, expect, test } from 'bun:test'
import { connect } from 'node:net'
import { Elysia } from 'elysia'
import { logsApi } from '../../src/api/fnd/logs.ts'
import { systemClock } from '../../src/base/clock.ts'
import { FndError } from '../../src/base/errors.ts'
import { CallOutput } from '../../src/exec/logs/output.ts'
import { until } from '../until.ts'
import { loneLogs } from './lone.ts'

const callId = '01TEST00000000000000000001'
const encoder = new TextEncoder()

const output = new CallOutput({
  limits: { callLogBytesMax: 64 << 20, logBytesMax: 1 << 30 },
  clock: systemClock,
})
const api = new Elysia()
  .onError(({ error, set }) => {
    set.status = error instanceof FndError ? error.status : 500
    return { message: String(error) }
  })
  .use(logsApi({ logs: loneLogs(output), hasFn: fnId => fnId.startsWith('f'), heartbeatMs: 20 }))
  .listen({ port: 0, hostname: '127.0.0.1' })
const port = api.server?.port ?? 0
const url = `http://127.0.0.1:${port}/fnd/v1`

afterAll(() => api.stop(true))

function write(instanceId: string, text: string): void {
  void output.output(instanceId, 'stdout', encoder.encode(text))
}

function parse(text: string): { text: string }[] {
  return text
    .split('\n')
    .filter(line => line !== '')
    .map(line => JSON.parse(line))
}

output.begin('i1', 'f1', callId)
for (let line = 0; line < 200; line += 1) write('i1', `line ${line} é\n`)

describe('stored output', () => {
  test('of a function: the newest lines, one object a line', async () => {
    const response = await fetch(`${url}/fns/f1/logs?lines=2`)
    expect(response.headers.get('content-type')).toBe('application/x-ndjson')
    const lines = parse(await response.text())
    expect(lines).toEqual([
      {
        call_id: callId,
        fn_id: 'f1',
        node: 1,
        time: expect.any(String),
        stream: 'stdout',
        text: 'line 198 é',
      },
      {
        call_id: callId,
        fn_id: 'f1',
        node: 1,
        time: expect.any(String),
        stream: 'stdout',
        text: 'line 199 é',
      },
    ] as never)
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

describe('following', () => {
  test('sends past lines, new lines and heartbeats until the client disconnects', async () => {
    const abort = new AbortController()
    const response = await fetch(`${url}/fns/f1/logs?follow=1&lines=1`, { signal: abort.signal })
    expect(output.stats.followers).toBe(1)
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
