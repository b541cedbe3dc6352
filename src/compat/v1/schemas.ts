/** The request bodies of API v1, and how Go's JSON decoder reads them. */
import { type Static, type TSchema, t } from 'elysia'
import { TypeCompiler } from 'elysia/type-system'
import { isPlainObject } from '../../api/body.ts'
import { parseTime } from '../../api/objects/json.ts'
import * as wire from '../../api/objects/schemas.ts'
import { checkStrayFields } from '../../api/objects/validate.ts'
import { FndError } from '../../base/errors.ts'

const common = {
  config: { ...wire.configSchema, additionalProperties: t.String() },
  annotations: wire.annotationsSchema,
  created_at: wire.createdAtSchema,
  updated_at: wire.updatedAtSchema,
}

const appSchema = t.Partial(t.Object({ name: t.String(), syslog_url: t.String(), ...common }))

const routeSchema = t.Partial(
  t.Object({
    path: t.String({ description: 'The path under `/r/<app>`, starting with `/`. Immutable.' }),
    image: t.String(),
    memory: wire.integer({ minimum: 0, description: 'MB. Default 128.' }),
    type: t.String({ description: '`sync` or `async`.' }),
    format: t.String({ description: '`default`, `http`, `json`, `cloudevent` or `http-stream`.' }),
    timeout: wire.integer({ description: 'Seconds a call may take. Default 30.' }),
    idle_timeout: wire.integer({ description: 'Seconds an idle container is kept. Default 30.' }),
    headers: t.Object({}, { additionalProperties: t.Array(t.String()) }),
    cpus: t.String({ description: 'CPU limit: `100m` or `0.1`.' }),
    tmpfs_size: wire.integer({ minimum: 0, description: 'Size of `/tmp` in MB.' }),
    max_concurrency: wire.integer({ description: 'Maximum hot containers on each node.' }),
    jwt_key: t.String({ description: 'Calls need a JWT signed with this key.' }),
    ...common,
  }),
)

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

  get requestBody() {
    const schema: object = t.Object({ [this.#key]: this.#schema })
    return { required: true, content: { 'application/json': { schema } } }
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

export const appEnvelope = new Envelope('app', appSchema, 'Missing new application')
export const routeEnvelope = new Envelope('route', routeSchema, 'Missing new route')

/** Go matches field names in any case, and skips a null. */
export function structOf(object: object): Record<string, unknown> {
  const fields = Object.entries(object).filter(([, value]) => value !== null)
  return Object.fromEntries(fields.map(([name, value]) => [name.toLowerCase(), value]))
}

function withoutNulls(map: object, zero: unknown): object {
  return Object.fromEntries(Object.entries(map).map(([key, value]) => [key, value ?? zero]))
}
