import { describe, expect, test } from 'bun:test'
import { join } from 'node:path'
import pino from 'pino'
import { FndError } from '../../../src/base/errors.ts'
import type { FnSpec } from '../../../src/exec/driver.ts'
import type { SyslogLimits } from '../../../src/logs/syslog/endpoint.ts'
import { SyslogSender } from '../../../src/logs/syslog/sender.ts'
import { scratchDir } from '../../files.ts'
import { freePort } from '../../launcher.ts'
import { until } from '../../until.ts'
import { ca, type Receiver, StreamReceiver, UdpReceiver, UnixgramReceiver } from './receiver.ts'

const dir = scratchDir()
let paths = 0
const freshPath = (): string => {
  paths += 1
  return join(dir, `s${paths}`)
}

const spec: FnSpec = {
  key: 'k',
  fnId: '01FN',
  fnName: 'pay',
  appId: '01APP',
  appName: 'shop',
  image: '',
  memoryMb: 1,
  timeoutMs: 1,
  idleTimeoutMs: 1,
  env: {},
  concurrency: 1,
  instancesMin: 0,
  instancesMax: 1,
  network: 'host',
  format: 'http-stream',
  dialect: 'fn',
  pull: 'missing',
  pauseAfterMs: 1,
  syslogUrl: '',
}

interface LogEntry {
  readonly level: number
  readonly msg: string
  readonly reason?: string
  readonly dropped?: number
}

const encoder = new TextEncoder()
const quick = { retryMsMin: 10, retryMsMax: 50, settleMs: 100 }

/** Returns a sender, its log, and a function that prints an instance's line to `url`. */
function senderTo(url: string, limits: Partial<SyslogLimits> = {}) {
  const entries: LogEntry[] = []
  const logger = pino({}, { write: text => entries.push(JSON.parse(text)) })
  const sender = new SyslogSender({
    logger,
    limits: { ...quick, ...limits },
    caCertificates: [ca],
  })
  const copy = sender.copyFor({ ...spec, syslogUrl: url }, '01INSTANCE')
  if (copy === undefined) throw new Error('no copy')
  const print = (text: string): void => {
    copy({ callId: '01CALL', stream: 'stdout', timeMs: 0, bytes: encoder.encode(text) })
  }
  return { sender, entries, print }
}

const textOf = (message: string): string => message.slice(message.indexOf('] ') + 2)
const numbers = (from: number, count: number) =>
  Array.from({ length: count }, (_, index) => `line ${from + index}`)

async function refusal(promise: Promise<void>): Promise<FndError> {
  try {
    await promise
  } catch (error) {
    if (error instanceof FndError) return error
    throw error
  }
  throw new Error('it was not refused')
}

/**
 * Checks that short and long lines arrive intact and in order, and that an idle connection is
 * closed and reopened.
 */
async function expectDelivery(url: string, receiver: Receiver, isDatagram: boolean): Promise<void> {
  const { sender, print } = senderTo(url, { idleMs: 300 })
  const lines = numbers(0, 100)
  for (const line of lines) print(line)
  await until(() => receiver.messages.length === 100, 'a hundred messages arrive')
  expect(receiver.messages[0]).toContain(
    '01INSTANCE 01CALL [fnd@32473 app_id="01APP" fn_id="01FN" app="shop" fn="pay" ' +
      'call_id="01CALL"] line 0',
  )
  expect(receiver.messages.map(textOf)).toEqual(lines)
  const long = 'x'.repeat(60_000)
  print(long)
  await until(
    () => receiver.messages.slice(100).map(textOf).join('') === long,
    'the long line arrives',
  )
  const length = receiver.messages.length
  expect(length > 101).toBe(isDatagram)
  await until(() => sender.stats.connections === 0, 'the idle connection is closed')
  print('again')
  await until(
    () => receiver.messages.length === length + 1,
    'a message arrives after the idle period',
  )
  expect(sender.stats).toMatchObject({ sentTotal: length + 1, droppedTotal: 0, heldBytes: 0 })
  await sender[Symbol.asyncDispose]()
}

describe('messages arrive over', () => {
  test('udp', async () => {
    await using receiver = await UdpReceiver.listen(0)
    await expectDelivery(`udp://127.0.0.1:${receiver.port}`, receiver, true)
  })

  test('tcp', async () => {
    await using receiver = await StreamReceiver.listen({ port: 0 })
    await expectDelivery(`tcp://127.0.0.1:${receiver.port}`, receiver, false)
    expect(receiver.parseErrors).toEqual([])
  })

  test('tcp+tls', async () => {
    await using receiver = await StreamReceiver.listen({ port: 0 }, { isTls: true })
    await expectDelivery(`tcp+tls://localhost:${receiver.port}`, receiver, false)
    expect(receiver.parseErrors).toEqual([])
  })

  test('unix', async () => {
    const path = freshPath()
    await using receiver = await StreamReceiver.listen({ path })
    await expectDelivery(`unix://${path}`, receiver, false)
    expect(receiver.parseErrors).toEqual([])
  })

  test('unixgram', async () => {
    const path = freshPath()
    await using receiver = new UnixgramReceiver(path)
    await expectDelivery(`unixgram://${path}`, receiver, true)
  })
})

describe('a receiver that goes down', () => {
  test('gets the buffered messages when it is back; each event is logged once', async () => {
    const port = await freePort()
    const first = await StreamReceiver.listen({ port })
    const { sender, entries, print } = senderTo(`tcp://127.0.0.1:${port}`)
    print('before')
    await until(() => first.messages.length === 1, 'the first message arrives')
    await first[Symbol.asyncDispose]()
    await until(() => sender.stats.connections === 0, 'the outage is detected')
    for (const line of numbers(0, 50)) print(line)
    await until(() => sender.stats.failuresTotal > 3, 'several attempts have failed')
    await using second = await StreamReceiver.listen({ port })
    await until(() => second.messages.length === 50, 'the buffered messages arrive')
    expect(second.messages.map(textOf)).toEqual(numbers(0, 50))
    await until(() => entries.length === 2, 'the recovery is logged')
    expect(entries.map(entry => entry.level)).toEqual([40, 30])
    expect(entries[1]).toMatchObject({ dropped: 0 })
    expect(sender.stats).toMatchObject({ sentTotal: 51, droppedTotal: 0, heldBytes: 0 })
    await sender[Symbol.asyncDispose]()
  })

  test('over udp is probed with one message at a time', async () => {
    const port = await freePort()
    const first = await UdpReceiver.listen(port)
    const { sender, entries, print } = senderTo(`udp://127.0.0.1:${port}`)
    print('before')
    await until(() => first.messages.length === 1, 'the first message arrives')
    await first[Symbol.asyncDispose]()
    print('refused')
    await until(() => sender.stats.failuresTotal === 1, 'the refusal is detected')
    for (const line of numbers(0, 50)) print(line)
    await until(() => sender.stats.failuresTotal > 3, 'several attempts have failed')
    await using second = await UdpReceiver.listen(port)
    await until(
      () => second.messages.at(-1)?.endsWith('line 49') === true,
      'the buffered messages arrive',
    )
    const { droppedTotal } = sender.stats
    expect(second.messages.length).toBe(51 - droppedTotal)
    expect(entries[0]).toMatchObject({ level: 40, reason: expect.stringContaining('ECONNREFUSED') })
    await sender[Symbol.asyncDispose]()
  })

  test('over unixgram is reconnected at the same path', async () => {
    const path = freshPath()
    const first = new UnixgramReceiver(path)
    const { sender, print } = senderTo(`unixgram://${path}`)
    print('before')
    await until(() => first.messages.length === 1, 'the first message arrives')
    await first[Symbol.asyncDispose]()
    for (const line of numbers(0, 50)) print(line)
    await until(() => sender.stats.failuresTotal > 3, 'several attempts have failed')
    await using second = new UnixgramReceiver(path)
    await until(() => second.messages.length === 50, 'the buffered messages arrive')
    expect(second.messages.map(textOf)).toEqual(numbers(0, 50))
    await sender[Symbol.asyncDispose]()
  })
})

describe('a receiver that does not read', () => {
  const limits = { heldBytesMax: 100_000, allHeldBytesMax: 150_000 }

  async function flood(url: string, receiver: Receiver & { resume(): void }): Promise<void> {
    const { sender, entries, print } = senderTo(url, limits)
    await sender.check(url)
    const line = 'y'.repeat(1000)
    let printed = 0
    // The kernel buffers some megabytes before it blocks. The output of one turn fits.
    while (sender.stats.droppedTotal < 5000) {
      for (let count = 0; count < 50; count += 1) print(`${printed++} ${line}`)
      expect(sender.stats.heldBytes).toBeLessThanOrEqual(limits.heldBytesMax)
      await new Promise(resolve => setImmediate(resolve))
    }
    expect(entries.length).toBe(1)
    expect(entries[0]?.reason).toBe('the receiver is too slow')
    receiver.resume()
    await until(() => sender.stats.heldBytes === 0, 'the rest is sent')
    const { sentTotal, droppedTotal } = sender.stats
    expect(sentTotal + droppedTotal).toBe(printed)
    await until(() => receiver.messages.length === sentTotal, 'all sent messages arrive')
    expect(receiver.messages.at(-1)).toContain(` ${printed - 1} y`)
    await until(() => entries.length === 2, 'the recovery is logged')
    expect(entries[1]?.dropped).toBe(droppedTotal)
    await sender[Symbol.asyncDispose]()
  }

  test('tcp: memory is bounded, the oldest messages are dropped and counted', async () => {
    await using receiver = await StreamReceiver.listen({ port: 0 }, { isPaused: true })
    await flood(`tcp://127.0.0.1:${receiver.port}`, receiver)
    expect(receiver.parseErrors).toEqual([])
  })

  test('tcp+tls: memory is bounded', async () => {
    await using receiver = await StreamReceiver.listen({ port: 0 }, { isTls: true, isPaused: true })
    await flood(`tcp+tls://localhost:${receiver.port}`, receiver)
    expect(receiver.parseErrors).toEqual([])
  })

  test('unixgram: memory is bounded', async () => {
    const path = freshPath()
    await using receiver = new UnixgramReceiver(path, { isPaused: true })
    await flood(`unixgram://${path}`, receiver)
  })

  test('is dropped after a while for a new connection', async () => {
    await using receiver = await StreamReceiver.listen({ port: 0 }, { isPaused: true })
    const url = `tcp://127.0.0.1:${receiver.port}`
    const { sender, entries, print } = senderTo(url, { ...limits, stallMs: 200 })
    await sender.check(url)
    // Room in the kernel's buffer does not prove that the receiver reads, so it is refilled.
    await until(() => {
      for (let count = 0; count < 50; count += 1) print('z'.repeat(1000))
      return receiver.connections > 1
    }, 'a second connection is opened')
    expect(entries[0]?.level).toBe(40)
    await sender[Symbol.asyncDispose]()
    expect(sender.stats.heldBytes).toBe(0)
  })

  test('the buffers of all receivers have a total limit', async () => {
    await using a = await StreamReceiver.listen({ port: 0 })
    const urls = [1, 2].map(() => `unix://${freshPath()}`)
    const { sender, print } = senderTo(`tcp://127.0.0.1:${a.port}`, limits)
    const bytes = encoder.encode('z'.repeat(1000))
    for (const url of urls) {
      const copy = sender.copyFor({ ...spec, syslogUrl: url }, 'i')
      for (let count = 0; count < 200; count += 1) {
        copy?.({ callId: '', stream: 'stderr', timeMs: 0, bytes })
      }
    }
    expect(sender.stats.heldBytes).toBeLessThanOrEqual(limits.allHeldBytesMax)
    expect(sender.stats.droppedTotal).toBeGreaterThan(200)
    print('passes')
    await until(() => a.messages.length === 1, 'the working receiver gets a message')
    await sender[Symbol.asyncDispose]()
  })
})

describe('check', () => {
  test('connects, and the connection is reused', async () => {
    await using receiver = await StreamReceiver.listen({ port: 0 })
    const url = `tcp://127.0.0.1:${receiver.port}`
    const { sender, print } = senderTo(url)
    await Promise.all([sender.check(url), sender.check(url)])
    await sender.check(url)
    print('hello')
    await until(() => receiver.messages.length === 1, 'the message arrives')
    expect(receiver.connections).toBe(1)
    await sender[Symbol.asyncDispose]()
  })

  test('accepts udp with a resolvable address, and a unix datagram socket', async () => {
    const path = freshPath()
    await using _ = new UnixgramReceiver(path)
    const { sender } = senderTo('udp://127.0.0.1:9')
    await sender.check('udp://127.0.0.1:9')
    await sender.check(`unixgram://${path}`)
    await sender[Symbol.asyncDispose]()
  })

  const unusable: readonly [string, string | RegExp][] = [
    ['ftp://h', /invalid scheme/],
    ['tcp://127.0.0.1:1', 'ECONNREFUSED'],
    ['tcp+tls://127.0.0.1:1', /ECONNREFUSED/],
    ['udp://no-such-host.invalid', /no-such-host\.invalid/],
    ['tcp://no-such-host.invalid', /no-such-host\.invalid/],
    ['unix:///no/such/socket', /ENOENT/],
    ['unixgram:///no/such/socket', /ENOENT/],
  ]
  for (const [url, reason] of unusable) {
    test(`refuses ${url} and says why`, async () => {
      const { sender } = senderTo('udp://127.0.0.1:9')
      const error = await refusal(sender.check(url))
      expect([error.code, error.status]).toEqual(['syslog-unavailable', 500])
      expect(error.message).toStartWith(`Syslog Unavailable: ${url}: `)
      expect(error.message).toMatch(reason)
      await sender[Symbol.asyncDispose]()
    })
  }

  test('refuses a certificate from an unknown CA, or for another host', async () => {
    await using receiver = await StreamReceiver.listen({ port: 0 }, { isTls: true })
    const stranger = new SyslogSender({ logger: pino({ level: 'silent' }), caCertificates: [] })
    const unknown = await refusal(stranger.check(`tcp+tls://localhost:${receiver.port}`))
    expect(unknown.message).toMatch(/certificate/)
    await stranger[Symbol.asyncDispose]()
    const { sender } = senderTo('udp://127.0.0.1:9')
    const other = await refusal(sender.check(`tcp+tls://127.0.0.1:${receiver.port}`))
    expect(other.message).toMatch(/altnames/)
    expect(receiver.messages).toEqual([])
    await sender[Symbol.asyncDispose]()
  })

  test('times out when the handshake does not complete', async () => {
    await using silent = await StreamReceiver.listen({ port: 0 })
    const { sender } = senderTo('udp://127.0.0.1:9', { checkMs: 100, connectMs: 200 })
    const error = await refusal(sender.check(`tcp+tls://127.0.0.1:${silent.port}`))
    expect(error.message).toEndWith('no connection in 100 ms')
    await until(() => sender.stats.failuresTotal === 1, 'the attempt has failed')
    await sender[Symbol.asyncDispose]()
  })
})

test('closing sends buffered messages, and counts those that cannot be sent', async () => {
  await using receiver = await StreamReceiver.listen({ port: 0 })
  const { sender, print } = senderTo(`tcp://127.0.0.1:${receiver.port}`)
  for (const line of numbers(0, 1000)) print(line)
  await sender[Symbol.asyncDispose]()
  await until(() => receiver.messages.length === 1000, 'the buffered messages arrive')
  print('too late')
  expect(sender.stats).toMatchObject({ sentTotal: 1000, droppedTotal: 1, heldBytes: 0 })

  const lost = senderTo('tcp://127.0.0.1:1')
  for (const line of numbers(0, 10)) lost.print(line)
  await lost.sender[Symbol.asyncDispose]()
  expect(lost.sender.stats).toMatchObject({ droppedTotal: 10, heldBytes: 0 })
  expect(lost.entries.at(-1)).toMatchObject({ level: 40, dropped: 10 })
})

test('nothing is forwarded for an app with no receiver or an unsupported address', () => {
  const { sender, entries } = senderTo('udp://127.0.0.1:9')
  expect(sender.copyFor(spec, 'i')).toBeUndefined()
  expect(entries).toEqual([])
  expect(sender.copyFor({ ...spec, syslogUrl: 'tcp://' }, 'i')).toBeUndefined()
  expect(entries[0]).toMatchObject({ level: 40, reason: 'no host, as in tcp://host' })
})

test('RFC 3164 to a local socket has a tag and no host name', async () => {
  const path = freshPath()
  await using receiver = new UnixgramReceiver(path)
  const { sender, print } = senderTo(`unixgram://${path}?format=rfc3164`)
  print('hello')
  await until(() => receiver.messages.length === 1, 'the message arrives')
  const form = /^<14>[A-Z][a-z]{2} [ 1-3]\d \d\d:\d\d:\d\d pay: app="shop" call_id="\w+" hello$/
  expect(String(receiver.messages[0])).toMatch(form)
  await sender[Symbol.asyncDispose]()
})
