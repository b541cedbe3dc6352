import { expect, test } from 'bun:test'
import { findProtocol } from '../../../src/exec/readiness/protocol.ts'
import { hasSettled, runsOwnProgram } from '../../../src/exec/readiness/settled.ts'

const after = (ms: number) => ({
  ports: [],
  ageMs: ms,
  stableMs: ms,
  idleMs: ms,
  sinceScriptMs: ms,
})
const server = { isLikelyServer: true }
const inScript = { ...after(50_000), sinceScriptMs: 0 }

test.each([
  ['a worker that may still crash', {}, after(2000), false],
  ['a worker that stays up', {}, after(5000), true],
  ['a program that is still loading', {}, { ...after(9000), idleMs: 0 }, false],
  ['a worker that is always busy', {}, { ...after(30_000), idleMs: 0 }, true],
  ['a database in its init scripts', server, inScript, false],
  [
    'the same with a check that passes early',
    { ...server, hasHealthCommand: true },
    inScript,
    false,
  ],
  ['a worker whose image exposes a port', server, after(15_000), true],
  ['a server that has just begun to listen', server, { ...after(0), ports: [80] }, false],
  ['a script that only waits', server, { ...after(60_000), sinceScriptMs: 0 }, true],
  ['a long import', server, { ...after(200_000), sinceScriptMs: 0, idleMs: 0 }, false],
  ['a server that has become a worker', { formerPorts: [80] }, after(60_000), true],
  ['one with the same command', { formerPorts: [80], mustListen: true }, after(200_000), false],
  ['a server that listens', server, { ...after(1000), ports: [80] }, true],
  ['a new version that does not listen yet', { formerPorts: [80] }, after(50_000), false],
  [
    'one with only its metrics port',
    { formerPorts: [80, 90] },
    { ...after(5000), ports: [90] },
    false,
  ],
  ['one that has changed its port', { formerPorts: [80] }, { ...after(15_000), ports: [81] }, true],
])('whether it has settled: %s', (_, expected, seen, isSettled) => {
  const nothing = {
    formerPorts: [],
    isLikelyServer: false,
    hasHealthCommand: false,
    mustListen: false,
  }
  expect(hasSettled({ ...nothing, ...expected }, seen)).toBe(isSettled)
})

test("options leave the image's program in place, and another command does not", () => {
  const image = { entrypoint: ['/entry'], cmd: ['postgres'] }
  const all = [[], ['-c', 'x'], ['postgres', '-c', 'x'], ['backup']]
  expect(all.map(args => runsOwnProgram({ args }, image))).toEqual([true, true, true, false])
})

test.each([
  ['a web server', 'HTTP/1.0 200 OK\r\n\r\n', '', 'http'],
  ['a proxy that waits for its app', undefined, 'HTTP/1.1 400 Bad Request\r\n\r\n', 'http'],
  ['a server like Redis', '', '-ERR unknown command\r\n', 'other'],
  ['a server that only closes', '', '', 'closed'],
] as const)('the protocol of %s', async (_, withHost, withoutHost, reaction) => {
  using listener = Bun.listen({
    hostname: '127.0.0.1',
    port: 0,
    socket: {
      data(socket, request) {
        const response = request.includes('host:') ? withHost : withoutHost
        if (response !== undefined) socket.end(response)
      },
    },
  })
  expect(await findProtocol(listener, 'localhost', new AbortController().signal)).toBe(reaction)
})
