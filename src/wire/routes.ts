/** Every route of the admin API, and the types that handlers and clients derive from them. */

import type { TSchema } from 'elysia'
import { bundleRoutes } from './bundles.ts'
import { callRoutes } from './calls.ts'
import { compatRoutes } from './compat.ts'
import { deployRoutes } from './deploys.ts'
import { execRoutes } from './exec.ts'
import { functionRoutes } from './functions.ts'
import { historyRoutes } from './history.ts'
import { imageRoutes } from './images.ts'
import { logRoutes } from './logs.ts'
import { objectRoutes } from './objects.ts'
import { accessRoutes } from './operations/access.ts'
import { clusterRoutes } from './operations/cluster.ts'
import { offsiteRoutes } from './operations/offsite.ts'
import { statusRoutes } from './operations/status.ts'
import { webhookRoutes } from './operations/webhook.ts'
import { redisRoutes } from './redis.ts'
import type { Json, RouteDefinition } from './route.ts'
import { scheduleRoutes } from './schedules.ts'
import { secretRoutes } from './secrets.ts'
import { serviceRoutes } from './services.ts'
import { versionRoutes } from './versions.ts'
import { volumeRoutes } from './volumes.ts'

export const adminRoutes = {
  ...objectRoutes,
  ...deployRoutes,
  ...bundleRoutes,
  ...imageRoutes,
  ...functionRoutes,
  ...serviceRoutes,
  ...versionRoutes,
  ...secretRoutes,
  ...execRoutes,
  ...logRoutes,
  ...redisRoutes,
  ...volumeRoutes,
  ...callRoutes,
  ...scheduleRoutes,
  ...accessRoutes,
  ...clusterRoutes,
  ...statusRoutes,
  ...webhookRoutes,
  ...offsiteRoutes,
  ...historyRoutes,
  ...compatRoutes,
}

export type AdminRoutes = typeof adminRoutes
/** A method and a path, such as `GET /v2/apps/:app_id`. */
export type RouteKey = keyof AdminRoutes

export function definitionOf(key: string): RouteDefinition | undefined {
  return adminRoutes[key as RouteKey]
}

export type ParameterNames<Path> = Path extends `${string}/:${infer Rest}`
  ? Rest extends `${infer Name}/${infer Tail}`
    ? Name | ParameterNames<`/${Tail}`>
    : Rest
  : never

/** The type of a validated part of a request, or `Otherwise` if the route has no schema for it. */
export type PartOf<Key extends RouteKey, Part extends string, Otherwise> =
  AdminRoutes[Key] extends Record<Part, { static: infer Value }> ? Value : Otherwise

type ContentOf<Content, Type> = Content extends {
  type: Type
  schema: infer Schema extends () => TSchema
}
  ? Json<Schema>
  : undefined

/** The body of a successful response; undefined if it is not JSON. */
export type ResultOf<Key extends RouteKey> = ContentOf<
  AdminRoutes[Key]['response'],
  'application/json'
>

/** One line of a streamed response. */
export type LineOf<Key extends RouteKey> = ContentOf<
  AdminRoutes[Key]['response'],
  'application/x-ndjson'
>
