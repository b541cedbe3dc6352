import { Elysia, t } from 'elysia'
import { FndError } from '../../base/errors.ts'
import { idFrom } from '../../http/url.ts'
import type { App } from '../../model/objects.ts'
import { type AdminDeps, appOf, deletedResponse, stampFrom } from '../admin.ts'
import { checkAppStarts, type EnvironmentDeps } from '../objects/environment.ts'
import { appToWire, jsonResponse } from '../objects/json.ts'
import { listBody, listQuery, pageFrom } from '../objects/page.ts'
import * as wire from '../objects/schemas.ts'
import { appPatch, checkSameId, newApp } from '../objects/validate.ts'
import { json, noContent, responses, adminSecurity as security } from '../openapi-parts.ts'

const params = t.Object({ app_id: wire.idParameter('Id of the app') })
const tags = ['Apps']

const listRoute = {
  query: t.Object({ ...wire.pageQuery, name: wire.nameQuery }, { additionalProperties: true }),
  detail: {
    tags,
    security,
    summary: 'List apps',
    description: 'Sorted by name and paginated.',
    responses: responses({ 200: json('AppList', 'A page of apps') }, 400),
  },
}

const createRoute = {
  body: wire.appSchema,
  detail: {
    tags,
    security,
    summary: 'Create an app',
    description: 'Names are unique.',
    responses: responses({ 200: json('App', 'The created app') }, 400, 409, 413),
  },
}

const getRoute = {
  params,
  detail: {
    tags,
    security,
    summary: 'Get an app',
    description: 'Looks up by id; use the list with `name` to find an id.',
    responses: responses({ 200: json('App', 'The app') }, 404),
  },
}

const updateRoute = {
  params,
  body: wire.appSchema,
  detail: {
    tags,
    security,
    summary: 'Update an app',
    description: 'Omitted fields keep their value. The name cannot change.',
    responses: responses({ 200: json('App', 'The updated app') }, 400, 404, 409, 413),
  },
}

const deleteRoute = {
  params,
  detail: {
    tags,
    security,
    summary: 'Delete an app',
    description: 'Also deletes its functions and triggers.',
    responses: responses(noContent, 404),
  },
}

export function appsApi(deps: AdminDeps & EnvironmentDeps) {
  const { state } = deps

  const mustFind = (id: string): App => {
    const app = state.app(id)
    if (app === undefined) throw new FndError('app-not-found')
    return app
  }

  return new Elysia()
    .get(
      '/v2/apps',
      ({ request }) => {
        const query = listQuery(request)
        const page = pageFrom(query)
        const name = deps.guard.visitOf(request).app ?? query.name
        const apps = state.apps(name ? { name } : {}, page)
        return jsonResponse(listBody(apps, page, appToWire))
      },
      listRoute,
    )
    .post(
      '/v2/apps',
      async ({ body, request }) => {
        const app = newApp(body, stampFrom(deps))
        return jsonResponse(
          appToWire(appOf(await deps.guard.visitOf(request).propose({ type: 'app.create', app }))),
        )
      },
      createRoute,
    )
    .get(
      '/v2/apps/:app_id',
      ({ params }) => jsonResponse(appToWire(mustFind(idFrom(params.app_id)))),
      getRoute,
    )
    .put(
      '/v2/apps/:app_id',
      async ({ params, body, request }) => {
        const id = idFrom(params.app_id)
        checkSameId(body, id, 'app')
        const old = mustFind(id)
        const patch = appPatch(body, old)
        if (patch.config !== undefined) {
          checkAppStarts(deps, { id, config: { ...old.config, ...patch.config } })
        }
        const atMs = deps.clock.nowMs()
        const outcome = await deps.guard
          .visitOf(request)
          .propose({ type: 'app.update', id, atMs, patch })
        return jsonResponse(appToWire(appOf(outcome)))
      },
      updateRoute,
    )
    .delete(
      '/v2/apps/:app_id',
      async ({ params, request }) => {
        const { id } = mustFind(idFrom(params.app_id))
        return deletedResponse(
          await deps.guard.visitOf(request).propose({ type: 'app.delete', id }),
        )
      },
      deleteRoute,
    )
}
