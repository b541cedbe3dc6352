import { expect, test } from 'bun:test'
import type { TimerClock } from '../../src/base/time/clock.ts'
import { Activity } from '../../src/ports/activity.ts'
import { OpenPorts, type PortState } from '../../src/ports/open-ports.ts'
import type { Side } from '../../src/ports/side.ts'

/** Each wait passes at once. `onTime` sees the time after it. */
function fastClock(onTime: (nowMs: number) => void = () => undefined): TimerClock {
  let nowMs = 0
  const after = (ms: number, run: () => void) => {
    queueMicrotask(() => {
      nowMs += ms
      onTime(nowMs)
      run()
    })
    return () => undefined
  }
  return { monotonicMs: () => nowMs, after } as unknown as TimerClock
}

type States = (PortState | undefined)[]
const lookups: [before: 'new' | 'open' | 'shared' | 'declared', states: States, result: string][] =
  [
    ['new', ['pending', 'ready'], 'closed'],
    ['new', [undefined, 'ready'], 'ready'],
    ['new', ['early', 'ready'], 'early'],
    ['open', ['pending', 'early', 'ready'], 'ready'],
    ['open', ['closed', 'ready'], 'closed'],
    ['open', ['early'], 'early'],
    ['open', ['pending'], 'closed'],
    ['shared', ['pending', 'ready'], 'ready'],
    ['declared', ['pending', 'ready'], 'ready'],
    ['declared', ['early'], 'closed'],
  ]

test.each(lookups)(
  'a port that was %s, and is then %j, counts as %s',
  async (before, states, result) => {
    const left: States = before === 'open' ? ['ready', ...states] : [...states]
    const ports = new OpenPorts({
      clock: fastClock(),
      stateOf: async () => (left.length > 1 ? left.shift() : left[0]),
      share: () => undefined,
      isDeclared: () => before === 'declared',
      waitMsOf: () => 60_000,
    })
    const target = { fnId: 'db', port: 5432 }
    if (before === 'shared') ports.expect(target)
    if (before === 'open') await ports.lookUp(target)
    expect<string>(await ports.lookUp(target)).toBe(result)
  },
)

test('clients wait for a crashed server, although its port was closed for a moment', async () => {
  const left: States = ['ready', 'closed', 'pending', 'ready']
  const ports = new OpenPorts({
    clock: fastClock(),
    stateOf: async () => left.shift(),
    share: () => undefined,
    isDeclared: () => false,
    waitMsOf: () => 60_000,
  })
  for (const state of ['ready', 'closed', 'ready'])
    expect<string>(await ports.lookUp({ fnId: 'db', port: 5432 })).toBe(state)
})

/** Stops an instance whose server responds after 10 s, if at all. */
async function stopDuring(request: string, response: string | undefined) {
  const none = () => undefined
  const side: Side = {
    attach: none,
    write: none,
    end: none,
    close: none,
    abort: none,
    pause: none,
    resume: none,
  }
  const clients: Side[] = []
  const received: string[] = []
  const clock = fastClock(nowMs => {
    if (nowMs === 10_000 && response) clients[0]?.write(Buffer.from(response))
  })
  const activity = new Activity(clock)
  const server = activity.watch('host', { ...side, attach: client => void clients.push(client) })
  server.attach({ ...side, write: bytes => void received.push(String(bytes)) })
  server.write(Buffer.from(request))
  await activity.finish('host', 30_000, new AbortController().signal)
  return { waitedS: Math.round(clock.monotonicMs() / 1000), received: received.join('') }
}

const get = 'GET / HTTP/1.1\r\n\r\n'
const keptAlive = 'HTTP/1.1 200 OK\r\nconnection: keep-alive\r\nContent-Length: 2\r\n\r\nhi'

test('a stop waits until a connection is idle, or for its timeout', async () => {
  expect(await stopDuring('query', 'rows')).toEqual({ waitedS: 15, received: 'rows' })
  expect(await stopDuring('query', undefined)).toEqual({ waitedS: 30, received: '' })
})

test('during a stop, only the response to an HTTP request says that it is the last', async () => {
  expect((await stopDuring(get, keptAlive)).received).toBe(
    'HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nhi',
  )
  expect((await stopDuring('get page\r\n', keptAlive)).received).toBe(keptAlive)
  for (const other of ['HTTP/1.1 101 OK\r\nConnection: upgrade\r\n\r\n', 'HTTP/1.1 200 OK\r\nA: b'])
    expect((await stopDuring(get, other)).received).toBe(other)
})
