/**
 * Compares fnd's HTTP/1.1 request parser with Node's. Either may refuse a request, but if both
 * accept one and end it at different bytes, a proxy could be made to smuggle a request.
 */
import { expect, test } from 'bun:test'
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import type { Connection } from '../../src/http/server/connections.ts'
import { Http1Connection } from '../../src/http/server/http1.ts'
import type { ServerRequest } from '../../src/http/server/request.ts'
import { noBytes } from '../../src/http/server/response.ts'
import { rounds, seed } from '../seed.ts'
import { Prng } from '../sim/prng.ts'
import { MemoryTransport, nextTurn } from './memory-transport.ts'
import { randomStream } from './random-streams.ts'

interface Parsed {
  /** The complete requests. `end` is the number of bytes that had been sent by then. */
  readonly requests: { method: string; body: string; end: number }[]
  /** Whether the parser has accepted a further head, and waits for more of its body. */
  readonly isInBody: boolean
}

function parseWithNode(streams: readonly string[]): Parsed[] {
  const script = join(import.meta.dir, 'fixtures/node-parser.mjs')
  const input = JSON.stringify(streams)
  return JSON.parse(execFileSync('node', [script], { input, maxBuffer: 2 ** 28 }).toString())
}

/** Sends the stream in pieces that end at `cuts`, and lets the server finish after each. */
async function parseWithFnd(stream: string, cuts: readonly number[]): Promise<Parsed> {
  const client = new MemoryTransport()
  const requests: Parsed['requests'] = []
  let sent = 0
  let heads = 0
  const server = {
    headBytesMax: 16_384,
    idleMs: 0,
    isStopping: false,
    onError: reportError,
    connections: new Set<Connection>(),
    async handle(request: ServerRequest) {
      heads += 1
      const body = Buffer.from(await request.bytes()).toString('latin1')
      requests.push({ method: request.method, body, end: sent })
      return { status: 204, lines: '', body: noBytes, length: 0 }
    },
  }
  const connection = new Http1Connection(server, client, '', 'http')
  for (const cut of [...new Set([...cuts, stream.length])].sort((a, b) => a - b)) {
    if (client.state !== 'open') break
    const piece = stream.slice(sent, cut)
    sent = cut
    client.send(piece)
    // A pipelined request begins one turn after the response to the one before it.
    for (let before = -1; before !== requests.length;) {
      before = requests.length
      await nextTurn()
      await nextTurn()
    }
  }
  const isInBody = heads > requests.length && client.state === 'open'
  connection.closed()
  return { requests, isInBody }
}

const contents = ({ requests }: Parsed) => requests.map(({ method, body }) => [method, body])

test('fnd and Node agree on where each request ends', async () => {
  const random = new Prng(seed)
  const streams = Array.from({ length: 2500 * rounds }, () => randomStream(random))
  let withBody = 0
  let refused = 0
  for (const [at, node] of parseWithNode(streams).entries()) {
    const stream = streams[at] as string
    // With a cut on both sides of Node's last byte, any other end gives another number.
    const ends = node.requests.flatMap(({ end }) => [end - 1, end])
    const fnd = await parseWithFnd(stream, ends)
    const both = Math.min(node.requests.length, fnd.requests.length)
    const viewOf = (own: Parsed, other: Parsed) => ({
      stream: JSON.stringify(stream),
      requests: own.requests.slice(0, both),
      hasEndedMore: own.requests.length > both && other.isInBody,
    })
    expect(viewOf(fnd, node)).toEqual(viewOf(node, fnd))

    const cuts = Array.from({ length: random.below(6) }, () => 1 + random.below(stream.length))
    const again = await parseWithFnd(stream, cuts)
    expect([stream, cuts, contents(again)]).toEqual([stream, cuts, contents(fnd)])
    if (fnd.requests.slice(0, both).some(({ body }) => body !== '')) withBody += 1
    if (fnd.requests.at(-1)?.end !== stream.length) refused += 1
  }
  // About half of the streams are of each kind.
  expect(Math.min(withBody, refused)).toBeGreaterThan(streams.length / 5)
})
