/** Bodies are streamed in both directions, and a stream stops when either side disconnects. */

import { describe, expect, test } from 'bun:test'
import { until } from '../until.ts'
import { header, openSockets, parseRawResponse, RawConnection } from './fnd.ts'
import { holdCalls } from './held-calls.ts'
import { fn, fnd, gib, head, mib, worker } from './stream-setup.ts'

async function seen(): Promise<{ calls: number; open: number; closedEarly: number }> {
  return (await fetch(fn.url, { headers: { 'x-do': 'seen' } })).json() as never
}

describe('streams', () => {
  test('events arrive one by one, as they are sent', async () => {
    for (const url of [worker.url, worker.invokeUrl]) {
      const response = await fetch(url, { method: 'POST', headers: { 'x-do': 'events' } })
      expect(response.headers.get('content-type')).toBe('text/event-stream')
      // The function sends an event only after the client has acknowledged the one before.
      const events: string[] = []
      for await (const piece of response.body as ReadableStream<Uint8Array>) {
        events.push(new TextDecoder().decode(piece))
        await fetch(url, { method: 'POST', headers: { 'x-do': 'acknowledge' } })
      }
      expect(events).toEqual(['data: 0\n\n', 'data: 1\n\n', 'data: 2\n\n'])
    }
  })

  test('an echo arrives while the upload is still in progress', async () => {
    for (const name of ['contract', 'worker']) {
      using connection = new RawConnection(fnd.port)
      connection.send(head('x-do: echo\r\ntransfer-encoding: chunked\r\n\r\n', name))
      let expected = ''
      for (const piece of ['one', 'two', 'three']) {
        expected += piece
        connection.send(`${piece.length}\r\n${piece}\r\n`)
        await connection.read(new RegExp(piece))
      }
      connection.send('0\r\n\r\n')
      const text = await connection.read(/\r\n0\r\n\r\n$/)
      expect(parseRawResponse(text).body.replaceAll(/\d+\r\n|\r\n/g, '')).toBe(expected)
    }
  })

  test('large echoes are byte-identical', async () => {
    const bytes = new Uint8Array(8 * mib)
    for (let i = 0; i < bytes.length; i += 1) bytes[i] = (i * 31 + (i >> 11)) & 255
    for (const url of [fn.url, worker.url]) {
      const init = { method: 'POST', headers: { 'x-do': 'echo' } }
      const whole = await fetch(url, { ...init, body: bytes })
      expect(Buffer.compare(await whole.bytes(), bytes)).toBe(0)
      const stream = new ReadableStream({
        start(controller) {
          let at = 0
          for (let step = 1; at < bytes.length; step = (step * 7) % 70_001) {
            controller.enqueue(bytes.slice(at, at + step))
            at += step
          }
          controller.close()
        },
      })
      const chunked = await fetch(url, { ...init, body: stream })
      expect(Buffer.compare(await chunked.bytes(), bytes)).toBe(0)
    }
  })

  test('a function may respond before reading the body', async () => {
    using connection = new RawConnection(fnd.port)
    connection.send(head(`x-do: early\r\ncontent-length: ${100_000}\r\n\r\n`))
    const rawResponse = parseRawResponse(await connection.read(/early$/))
    expect({ status: rawResponse.status, body: rawResponse.body }).toEqual({
      status: 200,
      body: 'early',
    })
    connection.send('x'.repeat(100_000))
    connection.send(head('connection: close\r\n\r\n', 'nope', 'GET'))
    const rest = (await connection.read(undefined)).slice(rawResponse.text.length)
    expect(rest).toStartWith('HTTP/1.1 404')
  })

  test('a truncated request body does not reach the function as complete', async () => {
    const before = await seen()
    for (const framing of [`content-length: ${mib}`, 'transfer-encoding: chunked']) {
      const connection = new RawConnection(fnd.port)
      connection.send(head(`x-do: count\r\n${framing}\r\n\r\n`))
      connection.send(framing.startsWith('c') ? 'x'.repeat(100_000) : `10\r\n${'x'.repeat(16)}\r\n`)
      await Bun.sleep(100)
      connection.socket.destroy()
    }
    await until(async () => (await fnd.describe(fn.id)).busy === 0, 'the slots are free')
    // Their instances were stopped, because their state is unknown. The next call is served.
    expect((await seen()).open).toBe(1)
    expect(before.open).toBe(1)
  })
})

describe('a caller that disconnects', () => {
  async function workerSeen(): Promise<{ aborted: number; cancelled: number }> {
    return (await fetch(worker.url, { headers: { 'x-do': 'seen' } })).json() as never
  }

  test('while its call waits removes it from the queue', async () => {
    const settings = { 'max-instances': 1 }
    const code = { fixture: 'contract.js', form: 'fdk' } as const
    const one = await fnd.deploy('one', code, { settings, timeout: 60 })
    using held = holdCalls()
    const running = fetch(one.url, held.init)
    await until(async () => (await fnd.describe(one.id)).busy === 1, 'the call runs')
    const waiting = new RawConnection(fnd.port)
    waiting.send(head('\r\n', 'one', 'GET'))
    await until(async () => (await fnd.describe(one.id)).waiting === 1, 'the call waits')
    waiting.socket.destroy()
    await until(
      async () => (await fnd.describe(one.id)).waiting === 0,
      'the call has left the queue',
    )
    expect((await fnd.describe(one.id)).busy).toBe(1)
    held.release()
    expect(await (await running).text()).toBe('late')
    const after = await fetch(one.url, { headers: { 'x-do': 'seen' } })
    expect(await after.json()).toMatchObject({ calls: 2 })
  })

  test('while its call runs aborts its signal, at which the handler ends', async () => {
    const before = await workerSeen()
    const leaver = new RawConnection(fnd.port)
    leaver.send(head('x-do: sleep\r\n\r\n', 'worker', 'GET'))
    await until(async () => (await fnd.describe(worker.id)).busy === 1, 'the call runs')
    leaver.socket.destroy()
    await until(async () => (await fnd.describe(worker.id)).busy === 0, 'the slot is free')
    await until(
      async () => (await workerSeen()).aborted > before.aborted,
      'the function sees the abort',
    )
  })

  test('during a streamed response cancels the stream in the function', async () => {
    const settings = { concurrency: 10 }
    const streams = await fnd.deploy('streams', { source: streamSource }, { settings, timeout: 60 })
    const count = async () => Number(await (await fetch(`${streams.url}?count`)).text())
    expect(await count()).toBe(0)
    const leavers = Array.from({ length: 5 }, () => {
      const leaver = new RawConnection(fnd.port)
      return leaver.send(`GET /t/e2e/streams HTTP/1.1\r\nhost: f\r\n\r\n`)
    })
    for (const leaver of leavers) await leaver.read(/xxx/)
    for (const leaver of leavers) leaver.socket.destroy()
    await until(async () => (await count()) === 5, 'the function sees the cancellation')
    await until(async () => (await fnd.describe(streams.id)).busy === 0, 'the slots are free')
  })

  test('mid-upload after an early response leaks nothing once the instance stops', async () => {
    const code = { fixture: 'contract.js', form: 'fdk' } as const
    const own = await fnd.deploy('early', code, { idle_timeout: 1, timeout: 60 })
    await (await fetch(own.url)).text()
    const before = openSockets(fnd.pid)
    for (let i = 0; i < 5; i++) {
      const leaver = new RawConnection(fnd.port)
      leaver.send(head(`x-do: early-stall\r\ncontent-length: ${gib}\r\n\r\n`, 'early'))
      leaver.send(Buffer.alloc(8 * mib))
      await leaver.read(/early/)
      leaver.socket.destroy()
    }
    await until(
      async () => (await fnd.describe(own.id)).instances.length === 0,
      'the instance has stopped',
    )
    await until(() => openSockets(fnd.pid) <= before, 'connections are closed')
  })

  test('at any moment leaves no connection open', async () => {
    const calls = [
      head('x-do: late\r\nx-ms: 3000\r\n\r\n'),
      head(`x-do: count\r\ncontent-length: ${mib}\r\n\r\nxxxx`),
      head('x-do: count\r\ntransfer-encoding: chunked\r\n\r\n5\r\nhello\r\n'),
      head(`x-do: download\r\nx-bytes: ${64 * mib}\r\n\r\n`),
      head('x-do: endless\r\n\r\n', 'worker'),
      head('x-do: sleep\r\n\r\n', 'worker'),
    ]
    const round = async () => {
      const leavers = calls.map(call => new RawConnection(fnd.port).send(call))
      await Bun.sleep(50)
      for (const leaver of leavers) leaver.socket.destroy()
    }
    const isQuiet = async () => {
      const both = await Promise.all([fnd.describe(fn.id), fnd.describe(worker.id)])
      return both.every(one => one.busy + one.waiting + one.starting === 0)
    }
    await round()
    await until(isQuiet, 'all slots are free')
    await Bun.sleep(300)
    const before = openSockets(fnd.pid)
    for (let i = 0; i < 10; i++) await round()
    await until(isQuiet, 'all slots are free')
    await until(() => openSockets(fnd.pid) <= before + 8, 'connections are closed')
    expect((await fetch(fn.url)).status).toBe(200)
    // Disconnects are routine, so callers must not be able to flood the log with them.
    expect(
      fnd
        .logText()
        .split('\n')
        .filter(line => !line.startsWith('{')),
    ).toEqual([''])
  })
})

const streamSource = `
  let ended = 0
  export default {
    fetch(request) {
      if (new URL(request.url).search === '?count') return new Response(String(ended))
      return new Response(new ReadableStream({
        async pull(controller) {
          controller.enqueue(new TextEncoder().encode('x'.repeat(100)))
          await Bun.sleep(20)
        },
        cancel() { ended += 1 },
      }))
    },
  }`

test('a HEAD request leaves the instance reusable', async () => {
  const instance = async () => (await fetch(fn.url, { headers: { 'x-do': 'instance' } })).text()
  const before = await instance()
  const lines = `x-do: download\r\nx-bytes: ${mib / 2}\r\n`
  for (let i = 0; i < 3; i++) {
    using connection = new RawConnection(fnd.port)
    connection.send(head(`${lines}connection: close\r\n\r\n`, 'contract', 'HEAD'))
    const rawResponse = parseRawResponse(await connection.read(undefined))
    expect({ status: rawResponse.status, body: rawResponse.body }).toEqual({
      status: 200,
      body: '',
    })
    await until(async () => (await fnd.describe(fn.id)).busy === 0, 'the body is read')
  }
  expect(await instance()).toBe(before)
})

test('a streamed response sends its headers immediately', async () => {
  using connection = new RawConnection(fnd.port)
  connection.send(head('x-do: endless\r\n\r\n', 'worker', 'GET'))
  const rawResponse = parseRawResponse(await connection.read(/\r\n\r\n/))
  expect(header(rawResponse, 'fn-call-id')).toMatch(/^[0-9A-Z]{26}$/)
  expect(header(rawResponse, 'transfer-encoding')).toBe('chunked')
})
