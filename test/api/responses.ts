/** Checks real responses against the definitions of their routes. The server itself never does. */

import { type TSchema, t } from 'elysia'
import { type TypeCheck, TypeCompiler } from 'elysia/type-system'
import { noticeCodes } from '../../src/model/warnings/notices.ts'
import { lbMessageSchema, v1ErrorSchema } from '../../src/wire/compat.ts'
import { errorSchema, oneOf, recentMark } from '../../src/wire/fields.ts'
import { type RouteDefinition, statusesOf } from '../../src/wire/route.ts'
import { adminRoutes } from '../../src/wire/routes.ts'

/** The last release may lack the fields that are marked as recent, and no others. */
export type Release = 'current' | 'any'

/** As in the router, a fixed segment wins over a parameter. */
const routes = Object.entries<RouteDefinition>(adminRoutes)
  .sort(([a], [b]) => a.split(':').length - b.split(':').length)
  .map(([key, route]) => {
    const pattern = new RegExp(`^${key.replace(/:\w+/g, '[^/]+').replace('*', '.*')}$`)
    return { key, route, pattern }
  })

/** Copies a schema so that its objects refuse fields that they do not declare. */
function closed<T>(schema: T, release: Release): T {
  if (Array.isArray(schema)) return schema.map(each => closed(each, release)) as T
  if (typeof schema !== 'object' || schema === null) return schema
  const parts = Object.entries(schema).map(([key, each]) => [key, closed(each, release)])
  const copy = { ...schema, ...Object.fromEntries(parts) }
  if (copy.properties === undefined) return copy
  const isSent = (name: string) => release === 'current' || !copy.properties[name][recentMark]
  return { additionalProperties: false, ...copy, required: copy.required?.filter(isSent) }
}

const compiled: Record<Release, Map<() => TSchema, TypeCheck<TSchema>>> = {
  current: new Map(),
  any: new Map(),
}

function problemsOf(schema: () => TSchema, text: string, release: Release): string[] {
  const check = compiled[release].get(schema) ?? TypeCompiler.Compile(closed(schema(), release))
  compiled[release].set(schema, check)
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
  release: Release,
): string[] {
  const { type, schema } = route.response
  const [given] = (headers.get('content-type') ?? '').split(';')
  // Such a route passes on the status and body of a function or its caller.
  if (type === '*/*') return []
  if (!statusesOf(route).includes(status)) {
    if (status < 300) return ['the status is not declared']
    const error = { 'API v1': v1ErrorSchema, fnlb: lbMessageSchema }[route.tag] ?? errorSchema
    return given === 'application/json' ? problemsOf(error, text, release) : []
  }
  if (schema === undefined || given === route.otherType) return []
  if (given !== type) return [`the content type is ${given}`]
  return text.split('\n').flatMap(line => (line === '' ? [] : problemsOf(schema, line, release)))
}

const noticesSchema = () =>
  t.Array(t.Object({ code: oneOf(noticeCodes), message: t.String() }), { minItems: 1 })

/** The body of any route may have notices, which take the place of an empty one. */
function violationsWithNotices(
  route: RouteDefinition,
  response: Response,
  text: string,
  release: Release,
): string[] {
  const { notices, ...body } = JSON.parse(text)
  const isEmpty = statusesOf(route).includes(204) && Object.keys(body).length === 0
  return [
    ...problemsOf(noticesSchema, JSON.stringify(notices), release),
    ...(isEmpty ? [] : violationsOf(route, response, JSON.stringify(body), release)),
  ]
}

/** Throws if the response is not what the route of this request declares. */
export function checkResponse(
  method: string,
  target: string,
  response: Response,
  text: string,
  release: Release = 'current',
): void {
  const line = `${method} ${target.split('?', 1)[0]}`
  const found = routes.find(({ pattern }) => pattern.test(line))
  if (found === undefined || method === 'HEAD') return
  const check = response.headers.has('preference-applied') ? violationsWithNotices : violationsOf
  const violations = check(found.route, response, text, release)
  if (violations.length === 0) return
  const shown = `${response.status} ${text.slice(0, 2000)}`
  throw new Error(`${found.key} breaks its definition: ${violations.join('; ')}\n${shown}`)
}

/** Like `fetch`, but checks a JSON response. Streams are left to the caller. */
export async function checkedFetch(
  url: string,
  init: BunFetchRequestInit = {},
  release?: Release,
): Promise<Response> {
  const response = await fetch(url, init)
  if (response.headers.get('content-type')?.startsWith('application/json')) {
    const text = await response.clone().text()
    checkResponse(init.method ?? 'GET', new URL(url).pathname, response, text, release)
  }
  return response
}
