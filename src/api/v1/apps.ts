/** /v1/apps: the apps of API v2, by name. */
import { Elysia } from 'elysia'
import { FndError } from '../../errors.ts'
import { appOf, stampFrom } from '../admin.ts'
import { checkAppStarts } from '../objects/environment.ts'
import { jsonResponse } from '../objects/json.ts'
import { appPatch } from '../objects/validate.ts'
import {
  bodyOf,
  cursorOf,
  dialectFor,
  firstOnly,
  mustApp,
  operation,
  pageOf,
  type V1Parts,
  v1Guard,
} from './admin.ts'
import { storedDialect, texts } from './dialect.ts'
import { appToV1 } from './json.ts'
import { appFieldsOf } from './route-fields.ts'
import { appEnvelope } from './schemas.ts'
import { newV1App, refuseIf } from './validate.ts'

export function v1AppsApi(parts: V1Parts) {
  const body = appEnvelope
  return new Elysia()
    .use(v1Guard(parts))
    .get(
      '/v1/apps',
      ({ request }) => list(parts, request),
      operation('List apps', { query: ['cursor', 'per_page'] }),
    )
    .post('/v1/apps', ({ request }) => create(parts, request), operation('Create an app', { body }))
    .get(
      '/v1/apps/:app',
      ({ request, params }) => show(parts, request, params.app),
      operation('Get an app'),
    )
    .patch(
      '/v1/apps/:app',
      ({ request, params }) => update(parts, request, params.app),
      operation('Update an app', { body }),
    )
    .delete(
      '/v1/apps/:app',
      ({ request, params }) => remove(parts, request, params.app),
      operation('Delete an app'),
    )
}

function list(parts: V1Parts, request: Request): Response {
  const dialect = dialectFor(parts, { request })
  const page = pageOf(request, dialect)
  const apps = parts.state.apps({}, page)
  const names = apps.map(app => app.name)
  return jsonResponse({
    message: 'Successfully listed applications',
    ...cursorOf(names, page, dialect),
    apps: apps.map(app => appToV1(app, dialect)),
  })
}

async function create(parts: V1Parts, request: Request): Promise<Response> {
  const body = appEnvelope.open(await bodyOf(parts, request))
  const dialect = dialectFor(parts, { request, body })
  const app = newV1App(body, dialect, stampFrom(parts))
  const created = appOf(await parts.state.propose({ type: 'app.create', app }))
  return jsonResponse({ message: 'App successfully created', app: appToV1(created, dialect) })
}

function show(parts: V1Parts, request: Request, name: string): Response {
  const app = mustApp(parts.state, name)
  const dialect = dialectFor(parts, { request, stored: storedDialect(app) })
  return jsonResponse({ message: 'Successfully loaded app', app: appToV1(app, dialect) })
}

async function update(parts: V1Parts, request: Request, name: string): Promise<Response> {
  const body = appEnvelope.open(await bodyOf(parts, request))
  await parts.fresh.linear()
  const old = mustApp(parts.state, name)
  const dialect = dialectFor(parts, { request, body, stored: storedDialect(old) })
  const isRenamed = !!body.name && body.name !== name
  refuseIf(isRenamed && dialect === 'iron', 'Could not update app - name is immutable')
  const patch = appPatch(appFieldsOf(body), old)
  checkAppStarts(parts, { id: old.id, config: { ...old.config, ...patch.config } })
  const atMs = parts.clock.nowMs()
  const app = appOf(await parts.state.propose({ type: 'app.update', id: old.id, atMs, patch }))
  return jsonResponse({ message: texts[dialect].appUpdated, app: appToV1(app, dialect) })
}

async function remove(parts: V1Parts, request: Request, name: string): Promise<Response> {
  const { state } = parts
  await parts.fresh.linear()
  const app = mustApp(state, name)
  if (dialectFor(parts, { request, stored: storedDialect(app) }) === 'iron') {
    refuseIf(state.fns({ appId: app.id }, firstOnly).length > 0, 'Cannot remove apps with routes')
  }
  const outcome = await state.propose({ type: 'app.delete', id: app.id })
  if (!outcome.ok) throw new FndError(outcome.code)
  return jsonResponse({ message: 'App deleted' })
}
