/** Reads the body of an admin request, with a size limit and Fn's rules for JSON. */

import { FndError } from '../base/errors.ts'
import { parseFirstObject } from '../base/json-text.ts'
import { firstInvalidLine, likelyTextOf } from '../base/text.ts'
import type { Config } from '../config/config.ts'
import type { HttpRequest } from '../http/server/request.ts'
import { tooLarge } from '../http/too-large.ts'
import { parseTime } from './objects/json.ts'
import { wrongTimeError } from './wrong-type.ts'

export function adminBodyBytesMax({ limits }: Config): number {
  return Math.min(limits.adminBodyBytesMax, limits.requestBytesMax || Infinity)
}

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
  if (declared === null) return readChunks(request, bytesMax)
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

async function readChunks(request: HttpRequest, bytesMax: number): Promise<string> {
  const chunks: Uint8Array[] = []
  let bytes = 0
  for await (const chunk of bodyChunks(request)) {
    bytes += chunk.byteLength
    if (bytes > bytesMax) throw tooLarge(bytes, bytesMax)
    chunks.push(chunk)
  }
  return textOf(request, Buffer.concat(chunks))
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

type JsonObject = Record<string, unknown>

export function isPlainObject(value: unknown): value is JsonObject {
  return (
    typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype
  )
}

/**
 * Elysia stringifies a value of the wrong type for its report, which can throw for a parsed object
 * that has its own `toString` or is a raw JSON number. So an unexpected object is replaced by
 * `true`, which fails validation in the same way but is safe to stringify.
 */
function scalarOf(value: unknown): unknown {
  return typeof value === 'object' && value !== null ? true : value
}

/** Returns the same map if it has only scalar values, which is the usual case. */
function configOf(map: JsonObject): JsonObject {
  const isFlat = Object.values(map).every(each => typeof each !== 'object')
  if (isFlat) return map
  // Go reads null as the zero value, here of a string.
  const entries = Object.entries(map).map(([key, each]) => [key, scalarOf(each ?? '')])
  return Object.fromEntries(entries)
}

/** The fields that hold lists of objects, by depth: a project's functions, and their triggers. */
const objectLists = ['functions', 'triggers']

/** The fields that hold maps of scalars. */
const mapFields = ['config', 'set', 'shares', 'headers', 'terminal']

function fieldOf(name: string, value: unknown, depth: number): unknown {
  if (name === objectLists[depth] && Array.isArray(value)) {
    return value.map(each => (isPlainObject(each) ? fieldsOf(each, depth + 1) : true))
  }
  if (Array.isArray(value) && value.every(each => typeof each === 'string')) return value
  if (!isPlainObject(value)) return scalarOf(value)
  if (name === 'annotations') return value
  return mapFields.includes(name) ? configOf(value) : true
}

/** The first JSON object of the body. */
export async function readJson(request: HttpRequest, bytesMax: number): Promise<JsonObject> {
  const object = parseFirstObject(await readText(request, bytesMax))
  if (object === undefined) throw new FndError('invalid-json')
  return object
}

/** Reads an object of API v2. A null field counts as absent, as in Go. */
export async function readObject(request: HttpRequest, bytesMax: number): Promise<JsonObject> {
  return fieldsOf(await readJson(request, bytesMax), 0)
}

function fieldsOf(object: JsonObject, depth: number): JsonObject {
  const fields: [string, unknown][] = []
  for (const [name, value] of Object.entries(object)) {
    if (value === null) continue
    const isTime = name === 'created_at' || name === 'updated_at'
    if (isTime && typeof value === 'string' && parseTime(value) === undefined) {
      throw wrongTimeError(name)
    }
    fields.push([name, fieldOf(name, value, depth)])
  }
  return Object.fromEntries(fields)
}
