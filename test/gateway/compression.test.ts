import { expect, test } from 'bun:test'
import { randomBytes } from 'node:crypto'
import { brotliDecompressSync, constants, gunzipSync } from 'node:zlib'
import { activeMax, Compressor } from '../../src/gateway/compression/compressor.ts'
import { restoreTags } from '../../src/gateway/compression/etags.ts'
import { acceptedCodings } from '../../src/http/content.ts'
import type { RawResponse } from '../../src/http/server/response.ts'

const html = 'Content-Type: text/html\r\n'
const accepting = (coding: string, method = 'GET') => ({
  method,
  headers: new Headers({ 'accept-encoding': coding }),
})
const whole = (bytes: number, lines = html, status = 200): RawResponse => ({
  status,
  lines,
  body: Buffer.alloc(bytes, 'a'),
  length: bytes,
})
const decoders = {
  br: (bytes: Uint8Array) =>
    brotliDecompressSync(bytes, { finishFlush: constants.BROTLI_OPERATION_FLUSH }),
  gzip: (bytes: Uint8Array) => gunzipSync(bytes, { finishFlush: constants.Z_SYNC_FLUSH }),
}

async function openStream(compressor: Compressor, coding: string, app = 'app') {
  const { readable, writable } = new TransformStream<Uint8Array, Uint8Array>()
  const given = { status: 200, lines: html, body: readable, length: undefined, ownsPieces: true }
  const { body } = await compressor.compress(app, accepting(coding), given)
  const reader = (body as ReadableStream<Uint8Array>).getReader()
  return { reader, writer: writable.getWriter(), isCompressed: body !== readable }
}

test.each([
  ['a short body', whole(100)],
  ['an image', whole(5000, 'content-type: image/png\r\n')],
  ['an event stream', whole(5000, 'content-type: text/event-stream; charset=utf-8\r\n')],
  ['a range', whole(5000, html, 206)],
  ['an encoded body', whole(5000, `${html}Content-Encoding: zstd\r\n`)],
  ['an encoded body of a call by id', whole(5000, `${html}Fn-Http-H-Content-Encoding: br\r\n`)],
  ['a body with a digest', whole(5000, `${html}Repr-Digest: sha-256=:YQ==:\r\n`)],
  ['a body with an older digest', whole(5000, `${html}Digest: sha-256=YQ==\r\n`)],
  ['no-transform', whole(5000, `${html}cache-control: public, no-transform\r\n`)],
])('%s is left alone', async (_, response) => {
  expect(await new Compressor().compress('app', accepting('br'), response)).toBe(response)
})

test.each(['br', 'gzip'] as const)(
  '%s: a whole body gets the headers that fit it',
  async coding => {
    for (const bytes of [2000, 200_000]) {
      const given = whole(bytes, `${html}ETag: "a"\r\nAccept-Ranges: bytes\r\n`)
      const { lines, body } = await new Compressor().compress('app', accepting(coding), given)
      expect(lines).toBe(
        `${html}ETag: "a-fnd-${coding}"\r\nVary: Accept-Encoding\r\nContent-Encoding: ${coding}\r\n`,
      )
      expect(String(decoders[coding](body as Uint8Array))).toBe('a'.repeat(bytes))
      const refused = await new Compressor().compress('app', accepting(`${coding};q=0`), given)
      expect(refused).toEqual({ ...given, lines: `${given.lines}Vary: Accept-Encoding\r\n` })
    }
  },
)

test.each(['br', 'gzip'] as const)('%s: each piece can be read before the next', async coding => {
  const { reader, writer } = await openStream(new Compressor(), coding)
  const received: Uint8Array[] = []
  const read = async () => {
    received.push((await reader.read()).value ?? Buffer.of())
    return Buffer.concat(received)
  }
  let sent = ''
  for (const piece of ['<head>', randomBytes(200_000).toHex(), '</html>']) {
    void writer.write(Buffer.from(piece))
    sent += piece
    expect(String(decoders[coding](await read())) === sent).toBe(true)
  }
  void writer.close()
  expect((coding === 'br' ? brotliDecompressSync : gunzipSync)(await read())).toHaveLength(
    sent.length,
  )
  expect((await reader.read()).done).toBe(true)
})

test('a coding that weighs less than identity is not used', () => {
  expect(acceptedCodings('br;q=0.2, gzip;q=0.5, identity;q=0.5')).toEqual(['gzip'])
  expect(acceptedCodings('gzip;q=0.5')).toEqual(['gzip'])
})

test.each([
  ['PUT', 'if-match', '"a-fnd-br", "b-fnd-gzip", "c-gzip"', '"a", "b", "c-gzip"'],
  ['GET', 'if-none-match', '"a-fnd-br", W/"b-fnd-gzip"', '"a-fnd-br", W/"b"'],
  ['GET', 'if-range', '"a-fnd-gzip"', '"a-fnd-gzip"'],
])('%s with %s: %s reaches the function as %s', (method, name, sent, seen) => {
  const fields = [name, sent]
  restoreTags(fields, accepting('gzip', method))
  expect(fields).toEqual([name, seen])
})

test.each(['"a"', '"a-fnd-gzip"'])('a 304 repeats the tag %s', async tag => {
  const request = accepting('br, gzip')
  request.headers.set('if-none-match', `"old-fnd-br", ${tag}`)
  const { lines } = await new Compressor().compress('app', request, whole(0, 'ETag: "a"\r\n', 304))
  expect(lines).toStartWith(`ETag: ${tag}\r\n`)
})

test('an app has a bounded number of streams, and each way to end one makes room', async () => {
  const compressor = new Compressor()
  const open = (app?: string) => openStream(compressor, 'gzip', app)
  const [cancelled, failed, ended] = [await open(), await open(), await open()]
  for (let count = 3; count < activeMax.app; count++) await open()
  expect([(await open()).isCompressed, (await open('other')).isCompressed]).toEqual([false, true])
  void cancelled.reader.read()
  await cancelled.reader.cancel()
  await expect(cancelled.writer.closed).rejects.toBeUndefined()
  await failed.writer.abort(new Error('died'))
  await expect(failed.reader.read()).rejects.toThrow('died')
  await Promise.all([ended.writer.close(), ended.reader.read()])
  for (const hasRoom of [true, true, true, false]) expect((await open()).isCompressed).toBe(hasRoom)
})
