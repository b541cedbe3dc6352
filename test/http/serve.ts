/** The HTTP server on a port of its own, with a handler that echoes. */
import { expect } from 'bun:test'
import type { Duplex } from 'node:stream'
import { issueNode, makeAuthority, makeKeyPair } from '../../src/cluster/join/certificates.ts'
import type { Handler } from '../../src/http/server/response.ts'
import { type HttpServer, listenHttp, type ServerOptions } from '../../src/http/server/server.ts'
import { TlsTerminator } from '../../src/http/server/tls.ts'

const servers: HttpServer[] = []
export const errors: unknown[] = []

export async function stopServers(): Promise<void> {
  await Promise.all(servers.splice(0).map(server => server.stop(true)))
  expect(errors.splice(0)).toEqual([])
}

export const echo: Handler = async request =>
  Response.json([request.method, Buffer.from(await request.bytes()).toString(), request.address])

export async function serve(options: Partial<ServerOptions> = {}): Promise<HttpServer> {
  const usual = { hostname: '127.0.0.1', port: 0, idleMs: 0, headBytesMax: 16_384, handle: echo }
  const server = await listenHttp({ ...usual, onError: error => errors.push(error), ...options })
  servers.push(server)
  return server
}

export async function makeTls(): Promise<TlsTerminator> {
  const { publicKey, privateKey: key } = makeKeyPair()
  const node = { clusterId: 'test', nodeId: 1, publicKey, nowMs: Date.now(), lifeMs: 3_600_000 }
  const cert = await issueNode(await makeAuthority('test', node.nowMs), node)
  return new TlsTerminator([{ cert, key, names: [] }], true)
}

/** All that comes until the server ends its side. */
export function received(socket: Duplex): Promise<string> {
  return new Promise((resolve, reject) => {
    let text = ''
    socket.on('data', piece => {
      text += piece.toString('latin1')
    })
    socket
      .on('end', () => resolve(text))
      .on('error', reject)
      .resume()
  })
}

export const ask = (line: string, headers = '', body = '') =>
  `${line} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n${headers}\r\n${body}`

/** A response whose pieces come 20 ms apart; `null` never comes, and an error is thrown. */
export function slowly(pieces: (string | null | Error)[], length?: number) {
  const body = new ReadableStream<Uint8Array>({
    async pull(sink) {
      const next = pieces.shift()
      await (next === null ? new Promise(() => {}) : Bun.sleep(20))
      if (next instanceof Error) throw next
      if (typeof next === 'string') sink.enqueue(Buffer.from(next))
      else sink.close()
    },
  })
  return { status: 200, lines: '', body, length }
}

/** A response without end, which counts the bytes that were taken from it. */
export function endless() {
  const seen = { bytes: 0, isCancelled: false }
  const body = new ReadableStream<Uint8Array>({
    pull(sink) {
      seen.bytes += 65_536
      sink.enqueue(new Uint8Array(65_536))
    },
    cancel() {
      seen.isCancelled = true
    },
  })
  return { seen, handle: () => ({ status: 200, lines: '', body, length: undefined }) }
}
