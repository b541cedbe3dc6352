/** Apps and routes as each dialect of API v1 shows them. */
import { annotationsToWire, appToWire, timeText } from '../../api/objects/json.ts'
import type { App, Fn, Trigger } from '../../model/objects.ts'
import { sourceOf } from '../../model/routing/v1-route.ts'
import { type Dialect, fnSettings, routeSettings } from '../../model/settings/settings.ts'
import type { V1App, V1Route } from '../../wire/compat.ts'

export interface Route {
  readonly app: App
  readonly fn: Fn
  readonly trigger: Trigger
}

export function appToV1(app: App, dialect: Dialect): V1App {
  if (dialect === 'iron') return { name: app.name, config: unlessEmpty(app.config) ?? null }
  const { shape: _, ...fields } = appToWire(app)
  return fields
}

/** The trigger's source, with the name that the route gave its wildcard. */
export function pathOfRoute({ fn, trigger }: Route): string {
  const { path = '' } = routeSettings(fn.annotations)
  return sourceOf(path) === trigger.source ? path : trigger.source
}

export function typeOf(fn: Fn): 'sync' | 'async' {
  return fn.annotations['fnd.io/async'] === 'true' ? 'async' : 'sync'
}

export function routeToV1(route: Route, dialect: Dialect): V1Route {
  const { app, fn, trigger } = route
  const { headers, jwtKey, hotInstancesMax, tmpMb } = routeSettings(fn.annotations)
  const { milliCpus } = fnSettings(fn.annotations)
  const common = {
    app_name: app.name,
    path: pathOfRoute(route),
    image: fn.image,
    memory: fn.memoryMb,
    headers,
    type: typeOf(fn),
    format: fnSettings(fn.annotations).format ?? 'http-stream',
    max_concurrency: hotInstancesMax,
    timeout: fn.timeoutS,
    idle_timeout: fn.idleTimeoutS,
    config: unlessEmpty(fn.config),
    jwt_key: jwtKey,
  }
  if (dialect === 'iron') {
    const zeros = { max_concurrency: hotInstancesMax ?? 0, jwt_key: jwtKey ?? '' }
    return { ...common, ...zeros, headers: headers ?? {}, config: fn.config }
  }
  return {
    app_id: app.id,
    ...common,
    cpus: milliCpus === undefined ? '' : `${milliCpus}m`,
    tmpfs_size: tmpMb ?? 0,
    annotations: annotationsToWire(trigger.annotations, {}),
    created_at: timeText(trigger.createdMs),
    updated_at: timeText(Math.max(fn.updatedMs, trigger.updatedMs)),
  }
}

function unlessEmpty<T extends object>(map: T): T | undefined {
  return Object.keys(map).length === 0 ? undefined : map
}
