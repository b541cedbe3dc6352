/** Reads the body of an admin request, with a size limit and Fn's rules for JSON. */

import { FndError } from '../base/errors.ts'
import { parseFirstObject } from '../base/parse/json-text.ts'
import type { Config } from '../config/config.ts'
import { readText } from '../http/read-body.ts'
import type { HttpRequest } from '../http/server/request.ts'
import { parseTime } from './objects/json.ts'
import { wrongTimeError } from './wrong-type.ts'

export function adminBodyBytesMax({ limits }: Config): number {
  return Math.min(limits.adminBodyBytesMax, limits.requestBytesMax || Infinity)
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
const mapFields = ['config', 'set', 'secrets', 'shares', 'run_versions', 'headers', 'terminal']

function fieldOf(name: string, value: unknown, depth: number): unknown {
  if (name === objectLists[depth] && Array.isArray(value)) {
    return value.map(each => (isPlainObject(each) ? fieldsOf(each, depth + 1) : true))
  }
  if (Array.isArray(value) && value.every(each => typeof each === 'string')) return value
  if (!isPlainObject(value)) return scalarOf(value)
  if (name === 'annotations') return value
  if (name === 'rest' && depth === 0) return fieldsOf({ ...value, rest: null }, depth)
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
