/**
 * Requests and responses as the CLI and the console see them. Only the types of the routes are
 * imported, so a client loads no schema.
 */
import type { JsonValue } from './route.ts'
import type { AdminRoutes, ParameterNames, PartOf, ResultOf, RouteKey } from './routes.ts'

export type QueryOf<Key extends RouteKey> = {
  readonly [Name in keyof PartOf<Key, 'query', unknown>]?: string | number | undefined
}

/** The JSON body of a request. */
export type BodyOf<Key extends RouteKey> = Key extends unknown
  ? JsonValue<PartOf<Key, 'body', RawBodyOf<Key>>>
  : never

type RawBodyOf<Key extends RouteKey> = AdminRoutes[Key] extends {
  rawBody: { schema: () => { static: infer Body } }
}
  ? Body
  : undefined

/** The parameters of the path by their names, with the query and the body. */
export type InputOf<Key extends RouteKey> = Readonly<
  Record<ParameterNames<Key>, string | number>
> & {
  readonly query?: QueryOf<Key>
  readonly body?: BodyOf<Key>
}

/** The input may be left out if the path has no parameters. */
export type InputArguments<Key extends RouteKey, Extra = unknown> = [ParameterNames<Key>] extends [
  never,
]
  ? [input?: InputOf<Key> & Extra]
  : [input: InputOf<Key> & Extra]

/** An item of a route's list. */
export type ItemOf<Key extends RouteKey> =
  ResultOf<Key> extends { items: readonly (infer Item)[] } ? Item : never

export interface RouteInput {
  readonly query?: object
  readonly body?: unknown
}

export interface RouteTarget {
  readonly method: string
  readonly path: string
}

/** Returns the method of a route, and its path with the parameters and the query filled in. */
export function targetOf(key: RouteKey, input: RouteInput = {}): RouteTarget {
  const [method = '', pattern = ''] = key.split(' ')
  const path = pattern.replace(/:(\w+)/g, (_, name) => encodeURIComponent(Reflect.get(input, name)))
  const given = Object.entries(input.query ?? {}).filter(([, value]) => value !== undefined)
  return { method, path: given.length === 0 ? path : `${path}?${new URLSearchParams(given)}` }
}
