/** Checks real responses against the definitions of their routes. The server itself never does. */
import type { TSchema } from 'elysia'
import { type TypeCheck, TypeCompiler } from 'elysia/type-system'
import { lbMessageSchema, v1ErrorSchema } from '../../src/wire/compat.ts'
import { errorSchema } from '../../src/wire/fields.ts'
import { type RouteDefinition, statusesOf } from '../../src/wire/route.ts'
import { adminRoutes } from '../../src/wire/routes.ts'

/** As in the router, a fixed segment wins over a parameter. */
const routes = Object.entries<RouteDefinition>(adminRoutes)
  .sort(([a], [b]) => a.split(':').length - b.split(':').length)
  .map(([key, route]) => {
    const pattern = new RegExp(`^${key.replace(/:\w+/g, '[^/]+').replace('*', '.*')}$`)
    return { key, route, pattern }
  })

/** Copies a schema so that its objects refuse fields that they do not declare. */
function closed<T>(schema: T): T {
  if (Array.isArray(schema)) return schema.map(closed) as T
  if (typeof schema !== 'object' || schema === null) return schema
  const parts = Object.entries(schema).map(([key, each]) => [key, closed(each)])
  return {
    ...('properties' in schema && { additionalProperties: false }),
    ...schema,
    ...Object.fromEntries(parts),
  }
}

const compiled = new Map<() => TSchema, TypeCheck<TSchema>>()

function problemsOf(schema: () => TSchema, text: string): string[] {
  const check = compiled.get(schema) ?? TypeCompiler.Compile(closed(schema()))
  compiled.set(schema, check)
  const value: unknown = JSON.parse(text)
  if (check.Check(value)) return []
  // The error of a union has the errors of each alternative.
  const errors = [...check.Errors(value)].flatMap(one => [
    one,
    ...one.errors.flatMap(all => [...all]),
  ])
  return errors.slice(0, 5).map(({ path, message }) => `${path}: ${message}`)
}

function violationsOf(
  route: RouteDefinition,
  { status, headers }: Response,
  text: string,
): string[] {
  const { type, schema } = route.response
  const [given] = (headers.get('content-type') ?? '').split(';')
  // Such a route passes on the status and body of a function or its caller.
  if (type === '*/*') return []
  if (!statusesOf(route).includes(status)) {
    if (status < 300) return ['the status is not declared']
    const error = { 'API v1': v1ErrorSchema, fnlb: lbMessageSchema }[route.tag] ?? errorSchema
    return given === 'application/json' ? problemsOf(error, text) : []
  }
  if (schema === undefined || given === route.otherType) return []
  if (given !== type) return [`the content type is ${given}`]
  return text.split('\n').flatMap(line => (line === '' ? [] : problemsOf(schema, line)))
}

/** Throws if the response is not what the route of this request declares. */
export function checkResponse(
  method: string,
  target: string,
  response: Response,
  text: string,
): void {
  const line = `${method} ${target.split('?', 1)[0]}`
  const found = routes.find(({ pattern }) => pattern.test(line))
  if (found === undefined || method === 'HEAD') return
  const violations = violationsOf(found.route, response, text)
  if (violations.length === 0) return
  const shown = `${response.status} ${text.slice(0, 2000)}`
  throw new Error(`${found.key} breaks its definition: ${violations.join('; ')}\n${shown}`)
}

/** Like `fetch`, but checks a JSON response. Streams are left to the caller. */
export async function checkedFetch(url: string, init: BunFetchRequestInit = {}): Promise<Response> {
  const response = await fetch(url, init)
  if (response.headers.get('content-type')?.startsWith('application/json')) {
    checkResponse(
      init.method ?? 'GET',
      new URL(url).pathname,
      response,
      await response.clone().text(),
    )
  }
  return response
}
