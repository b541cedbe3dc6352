/**
 * The parts of a route's definition. A response schema is a function, which only the OpenAPI
 * document and the tests call. A schema with a `title` becomes a component of the document.
 */
import type { TSchema } from 'elysia'
import type { BundleManifest } from '../model/manifests/manifest.ts'

/** The settings that the routes of a group share. */
interface RouteSettings {
  readonly tag: string
  /** The route works on replicated rows, so a read accepts the consistency options. */
  readonly isReplicated?: true
  /** False leaves the route out of the request metrics. */
  readonly isCounted?: false
  /** The router leaves the request body alone. */
  readonly isRaw?: true
}

interface Operation extends Pick<RouteSettings, 'isRaw'> {
  readonly summary: string
  readonly description?: string
  /** More detail for docs/reference/http-api.md, which does not show the schemas. */
  readonly note?: string
  /** The router validates `params`, `query` and `body`. */
  readonly params?: TSchema
  readonly query?: TSchema
  readonly body?: TSchema
  /** The handler parses `rawQuery` and `rawBody` itself. */
  readonly rawQuery?: readonly string[]
  readonly rawBody?: {
    readonly type: string
    readonly schema: () => TSchema
    readonly isOptional?: true
  }
  /** The statuses that come with `response`. Default: 200, or 204 if it has no body. */
  readonly statuses?: readonly number[]
  readonly response: {
    readonly type?: string
    readonly schema?: () => TSchema
    readonly description: string | undefined
  }
  /** Another content type that a client may ask for. */
  readonly otherType?: string
  /** The statuses of errors, apart from those that the access check and consistency add. */
  readonly errors?: readonly number[]
}

export type RouteDefinition = RouteSettings & Operation

/** Defines routes, by method and path, that have the same settings. */
export function group(settings: RouteSettings) {
  return <Group extends Record<string, Operation>>(operations: Group) => {
    const entries = Object.entries(operations).map(([key, own]) => [key, { ...settings, ...own }])
    return Object.fromEntries(entries) as { [Key in keyof Group]: Group[Key] & RouteSettings }
  }
}

export function json<S extends TSchema>(schema: () => S, description?: string) {
  return { type: 'application/json', schema, description } as const
}

export function jsonLines<S extends TSchema>(
  schema: () => S,
  description = 'One JSON object per line',
) {
  return { type: 'application/x-ndjson', schema, description } as const
}

export function bytes(type: string, description?: string) {
  return { type, description }
}

export function noBody(description?: string) {
  return { description }
}

export function statusesOf({ statuses, response }: RouteDefinition): readonly number[] {
  return statuses ?? [response.type === undefined ? 204 : 200]
}

/**
 * Makes a value read-only, and lets an optional field be undefined, which JSON leaves out. A
 * manifest keeps its type, because clients pass it to the model.
 */
export type JsonValue<T> = T extends BundleManifest
  ? T
  : T extends readonly (infer Item)[]
    ? readonly JsonValue<Item>[]
    : T extends object
      ? {
          readonly [Key in keyof T]:
            | JsonValue<T[Key]>
            | (undefined extends T[Key] ? undefined : never)
        }
      : T

/** The type that a response schema describes. */
export type Json<Schema extends () => TSchema> = JsonValue<ReturnType<Schema>['static']>

declare const bodyType: unique symbol
/** A response whose body the compiler knows. The marker does not exist at run time. */
export type JsonResponse<Body> = Response & { readonly [bodyType]: Body }
