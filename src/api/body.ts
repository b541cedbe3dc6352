/** Reads the body of an admin request: bounded, and as Fn reads JSON. */

import { FndError } from '../errors.ts'
import type { HttpRequest } from '../http/server/request.ts'
import { parseFirstObject } from './json-text.ts'
import { parseTime } from './objects/json.ts'

export function tooLarge(bytes: number | string, bytesMax: number): FndError {
  return new FndError('request-too-large', {
    message: `Content-Length too large for this server, ${bytes} > max ${bytesMax}`,
  })
}

/** The body as it arrives; a disconnect throws `client-gone`. The server skips what is left. */
export async function* bodyChunks(request: Pick<HttpRequest, 'body'>): AsyncGenerator<Uint8Array> {
  try {
    yield* request.body ?? []
  } catch (cause) {
    throw cause instanceof FndError ? cause : new FndError('client-gone', { cause })
  }
}

/** A byte order mark is no JSON, to Go. */
const asSent = { ignoreBOM: true }
/** The decoder for complete bodies, which can be shared because it keeps no state. */
const wholeDecoder = new TextDecoder('utf-8', asSent)

/**
 * The whole body as text. Stops reading at the limit, whatever Content-Length said. Rejects with
 * `FndError` `request-too-large` or `client-gone`.
 */
export function readText(request: HttpRequest, bytesMax: number): Promise<string> {
  const declared = request.headers.get('content-length')
  if (declared !== null && Number(declared) > bytesMax) {
    return Promise.reject(tooLarge(declared, bytesMax))
  }
  if (declared === null) return readChunks(request, bytesMax)
  // The server's parser lets no more through than was declared; a stream for each small body would
  // take a tenth of what a change costs.
  return request.bytes().then(
    whole => {
      if (whole.byteLength > bytesMax) throw tooLarge(whole.byteLength, bytesMax)
      return wholeDecoder.decode(whole)
    },
    cause => {
      throw new FndError('client-gone', { cause })
    },
  )
}

async function readChunks(request: HttpRequest, bytesMax: number): Promise<string> {
  const decoder = new TextDecoder('utf-8', asSent)
  let text = ''
  let bytes = 0
  for await (const chunk of bodyChunks(request)) {
    bytes += chunk.byteLength
    if (bytes > bytesMax) throw tooLarge(bytes, bytesMax)
    text += decoder.decode(chunk, { stream: true })
  }
  return text + decoder.decode()
}

type JsonObject = Record<string, unknown>

export function isPlainObject(value: unknown): value is JsonObject {
  return (
    typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype
  )
}

/**
 * Elysia's report of a wrong type turns the value into text, and an object from JSON can make that
 * throw: with its own `toString`, or as a number kept as text. So where no object belongs, `true`
 * takes its place: a wrong type for every field too, but a harmless one.
 */
function scalarOf(value: unknown): unknown {
  return typeof value === 'object' && value !== null ? true : value
}

/** The map itself when there is nothing to change, as almost always. */
function configOf(map: JsonObject): JsonObject {
  const isTame = Object.values(map).every(each => typeof each !== 'object')
  if (isTame) return map
  // Go reads null as the zero value, here of a string.
  const entries = Object.entries(map).map(([key, each]) => [key, scalarOf(each ?? '')])
  return Object.fromEntries(entries)
}

/** The fields that hold lists of objects, by depth: a project's functions, and their triggers. */
const objectLists = ['functions', 'triggers']

function fieldOf(name: string, value: unknown, depth: number): unknown {
  if (name === objectLists[depth] && Array.isArray(value)) {
    return value.map(each => (isPlainObject(each) ? fieldsOf(each, depth + 1) : true))
  }
  if (Array.isArray(value) && value.every(each => typeof each === 'string')) return value
  if (!isPlainObject(value)) return scalarOf(value)
  if (name === 'annotations') return value
  return name === 'config' || name === 'set' || name === 'shares' ? configOf(value) : true
}

/** The first JSON object of the body. */
export async function readJson(request: HttpRequest, bytesMax: number): Promise<JsonObject> {
  const object = parseFirstObject(await readText(request, bytesMax))
  if (object === undefined) throw new FndError('invalid-json')
  return object
}

/** An object of API v2. A null field is an absent one, as in Go. */
export async function readObject(request: HttpRequest, bytesMax: number): Promise<JsonObject> {
  return fieldsOf(await readJson(request, bytesMax), 0)
}

function fieldsOf(object: JsonObject, depth: number): JsonObject {
  const fields: [string, unknown][] = []
  for (const [name, value] of Object.entries(object)) {
    if (value === null) continue
    const isTime = name === 'created_at' || name === 'updated_at'
    if (isTime && typeof value === 'string' && parseTime(value) === undefined) {
      throw new FndError('invalid-json', { field: name })
    }
    fields.push([name, fieldOf(name, value, depth)])
  }
  return Object.fromEntries(fields)
}
