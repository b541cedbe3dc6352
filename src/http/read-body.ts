/** Reads the body of a request, with a size limit. */

import { FndError } from '../base/errors.ts'
import { firstInvalidLine, likelyTextOf } from '../base/text.ts'
import { expectCollecting, type HttpRequest } from './server/request.ts'
import { tooLarge } from './too-large.ts'

/** Streams the body. A disconnect throws `client-gone`. The server discards any unread rest. */
export async function* bodyChunks(request: Pick<HttpRequest, 'body'>): AsyncGenerator<Uint8Array> {
  try {
    yield* request.body ?? []
  } catch (cause) {
    throw cause instanceof FndError ? cause : new FndError('client-gone', { cause })
  }
}

/**
 * Reads the whole body as text. Stops at the limit, regardless of Content-Length. Rejects with
 * `FndError` `request-too-large`, `client-gone`, or `invalid-field` for bytes that are not text.
 */
export function readText(request: HttpRequest, bytesMax: number): Promise<string> {
  const declared = request.headers.get('content-length')
  if (declared !== null && Number(declared) > bytesMax) {
    return Promise.reject(tooLarge(declared, bytesMax))
  }
  if (declared === null) {
    expectCollecting(request, bytesMax)
    return readBytes(request, bytesMax).then(all => textOf(request, all))
  }
  // The HTTP parser enforces the declared length. A stream for each small body would add a tenth to
  // the cost of a write.
  return request.bytes().then(
    whole => {
      if (whole.byteLength > bytesMax) throw tooLarge(whole.byteLength, bytesMax)
      return textOf(request, whole)
    },
    cause => {
      throw new FndError('client-gone', { cause })
    },
  )
}

export async function readBytes(request: HttpRequest, bytesMax: number): Promise<Buffer> {
  const chunks: Uint8Array[] = []
  let bytes = 0
  for await (const chunk of bodyChunks(request)) {
    bytes += chunk.byteLength
    if (bytes > bytesMax) throw tooLarge(bytes, bytesMax)
    chunks.push(chunk)
  }
  return Buffer.concat(chunks)
}

/** Keeps the byte order mark of UTF-8, so that it is rejected as invalid JSON, as in Go. */
function textOf({ headers }: HttpRequest, bytes: Uint8Array): string {
  const text = likelyTextOf(bytes, headers.get('content-type') ?? '')
  if (text !== undefined) return text
  if (bytes[0] === 0x1f && bytes[1] === 0x8b) {
    const message = 'body is compressed with gzip; send it uncompressed'
    throw new FndError('invalid-field', { field: 'body', message })
  }
  const field = `line ${firstInvalidLine(bytes)}`
  const message = `${field} is not valid UTF-8; send that encoding, or name the charset in Content-Type`
  throw new FndError('invalid-field', { field, message })
}
