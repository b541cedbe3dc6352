/** Runs the HTTP server on its own port, with a handler that echoes. */
import { expect } from 'bun:test'
import type { Duplex } from 'node:stream'
import { createCa, issueNodeCertificate, makeKeyPair } from '../../src/cluster/join/certificates.ts'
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
  const node = { clusterId: 'test', nodeId: 1, publicKey, nowMs: Date.now(), lifetimeMs: 3_600_000 }
  const cert = await issueNodeCertificate(await createCa('test', node.nowMs), node)
  return new TlsTerminator([{ cert, key, names: [] }], true)
}

/** Collects all data until the server closes its side. */
export function readAll(socket: Duplex): Promise<string> {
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

export const rawRequest = (line: string, headers = '', body = '') =>
  `${line} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n${headers}\r\n${body}`

/** Returns a response whose pieces are sent 20 ms apart; `null` hangs, and an error is thrown. */
export function slowResponse(pieces: (string | null | Error)[], length?: number) {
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

/** Returns an endless response that counts the bytes read from it. */
export function endlessResponse() {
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
