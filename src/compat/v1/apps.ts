/** /v1/apps: the apps of API v2, by name. */
import { appOf, stampFrom } from '../../api/admin.ts'
import type { RouteHandlers } from '../../api/handlers.ts'
import { jsonResponse } from '../../api/objects/json.ts'
import { appPatch } from '../../api/objects/validate.ts'
import { FndError } from '../../base/errors.ts'
import { appFieldsOf } from '../../model/routing/v1-route.ts'
import {
  cursorOf,
  dialectFor,
  dialectOfApp,
  firstOnly,
  mustApp,
  pageOf,
  readV1Body,
  type V1Deps,
} from './admin.ts'
import { storedDialect, texts } from './dialect.ts'
import { appToV1 } from './json.ts'
import { appEnvelope } from './schemas.ts'
import { newV1App, refuseIf } from './validate.ts'

export function v1AppsApi(deps: V1Deps): RouteHandlers {
  return {
    'GET /v1/apps': ({ request }) => list(deps, request),
    'POST /v1/apps': ({ request }) => create(deps, request),
    'GET /v1/apps/:app': ({ request, params }) => show(deps, request, params.app),
    'PATCH /v1/apps/:app': ({ request, params }) => update(deps, request, params.app),
    'DELETE /v1/apps/:app': ({ request, params }) => remove(deps, request, params.app),
  }
}

function list(deps: V1Deps, request: Request) {
  const dialect = dialectFor(deps, { request })
  const page = pageOf(request, dialect)
  const { app: name } = deps.guard.adminRequestOf(request)
  const apps = deps.state.apps(name === undefined ? {} : { name }, page)
  const names = apps.map(app => app.name)
  return jsonResponse({
    message: 'Successfully listed applications',
    ...cursorOf(names, page, dialect),
    apps: apps.map(app => appToV1(app, dialect)),
  })
}

async function create(deps: V1Deps, request: Request) {
  const body = appEnvelope.open(await readV1Body(deps, request))
  const dialect = dialectFor(deps, { request, body })
  const app = newV1App(body, dialect, stampFrom(deps))
  const created = appOf(
    await deps.guard.adminRequestOf(request).propose({ type: 'app.create', app }),
  )
  return jsonResponse({ message: 'App successfully created', app: appToV1(created, dialect) })
}

function show(deps: V1Deps, request: Request, name: string) {
  const app = mustApp(deps.state, name)
  const dialect = dialectFor(deps, { request, stored: storedDialect(app) })
  return jsonResponse({ message: 'Successfully loaded app', app: appToV1(app, dialect) })
}

async function update(deps: V1Deps, request: Request, name: string) {
  const body = appEnvelope.open(await readV1Body(deps, request))
  await deps.readBarrier.linearize()
  const old = mustApp(deps.state, name)
  const dialect = dialectFor(deps, { request, body, stored: dialectOfApp(deps.state, old) })
  const isRenamed = !!body.name && body.name !== name
  refuseIf(isRenamed && dialect === 'iron', 'Could not update app - name is immutable')
  const patch = appPatch(appFieldsOf(body), old)
  const atMs = deps.clock.nowMs()
  const app = appOf(
    await deps.guard
      .adminRequestOf(request)
      .propose({ type: 'app.update', id: old.id, atMs, patch }),
  )
  return jsonResponse({ message: texts[dialect].appUpdated, app: appToV1(app, dialect) })
}

async function remove(deps: V1Deps, request: Request, name: string) {
  const { state } = deps
  await deps.readBarrier.linearize()
  const app = mustApp(state, name)
  if (dialectFor(deps, { request, stored: storedDialect(app) }) === 'iron') {
    refuseIf(state.fns({ appId: app.id }, firstOnly).length > 0, 'Cannot remove apps with routes')
  }
  const outcome = await deps.guard
    .adminRequestOf(request)
    .propose({ type: 'app.delete', id: app.id })
  if (!outcome.ok) throw new FndError(outcome.code)
  return jsonResponse({ message: 'App deleted' })
}
