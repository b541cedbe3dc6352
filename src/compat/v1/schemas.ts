/** Reads the request bodies of API v1 as Go's JSON decoder does. */
import type { Static, TSchema } from 'elysia'
import { TypeCompiler } from 'elysia/type-system'
import { isPlainObject } from '../../api/body.ts'
import { parseTime } from '../../api/objects/json.ts'
import { checkStrayFields } from '../../api/objects/validate.ts'
import { FndError } from '../../base/errors.ts'
import { v1AppFields, v1RouteFields } from '../../wire/compat.ts'

/** An object that is nested under one key of the body, as in `{"app": {…}}`. */
export class Envelope<S extends TSchema> {
  readonly #key: string
  readonly #schema: S
  readonly #missing: string
  #check: ReturnType<typeof TypeCompiler.Compile<S>> | undefined

  constructor(key: string, schema: S, missing: string) {
    this.#key = key
    this.#schema = schema
    this.#missing = missing
  }

  open(body: Readonly<Record<string, unknown>>): Static<S> {
    const inner = structOf(body)[this.#key]
    if (inner === undefined) throw new FndError('invalid-field', { message: this.#missing })
    if (!isPlainObject(inner)) throw new FndError('invalid-json', { field: this.#key })
    const fields = structOf(inner)
    if (isPlainObject(fields.config)) fields.config = withoutNulls(fields.config, '')
    if (isPlainObject(fields.headers)) fields.headers = withoutNulls(fields.headers, [])
    this.#check ??= TypeCompiler.Compile(this.#schema)
    const field =
      this.#check.Errors(fields).First()?.path.split('/')[1] ??
      ['created_at', 'updated_at'].find(name => parseTime(`${fields[name] ?? ''}`) === undefined)
    if (field !== undefined) throw new FndError('invalid-json', { field })
    const known = Object.entries(fields).filter(([name]) => name in this.#schema.properties)
    checkStrayFields(fields, name => name in this.#schema.properties)
    return Object.fromEntries(known)
  }
}

export const appEnvelope = new Envelope('app', v1AppFields, 'Missing new application')
export const routeEnvelope = new Envelope('route', v1RouteFields, 'Missing new route')

/** Go matches field names in any case, and skips a null. */
export function structOf(object: object): Record<string, unknown> {
  const fields = Object.entries(object).filter(([, value]) => value !== null)
  return Object.fromEntries(fields.map(([name, value]) => [name.toLowerCase(), value]))
}

function withoutNulls(map: object, zero: unknown): object {
  return Object.fromEntries(Object.entries(map).map(([key, value]) => [key, value ?? zero]))
}
