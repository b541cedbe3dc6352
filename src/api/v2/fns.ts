import { Elysia, t } from 'elysia'
import { FndError } from '../../base/errors.ts'
import { idForm } from '../../base/ids.ts'
import { idFrom } from '../../http/url.ts'
import type { Fn } from '../../model/objects.ts'
import { type AdminDeps, deletedResponse, fnOf, publicBase, stampFrom } from '../admin.ts'
import {
  checkFnStarts,
  defaultsFor,
  type EnvironmentDeps,
  fetchBundles,
} from '../objects/environment.ts'
import { fnToWire, jsonResponse } from '../objects/json.ts'
import { listBody, listQuery, pageFrom } from '../objects/page.ts'
import * as wire from '../objects/schemas.ts'
import { checkSameId, fnPatch, newFn } from '../objects/validate.ts'
import { json, noContent, responses, adminSecurity as security } from '../openapi-parts.ts'

const params = t.Object({ fn_id: wire.idParameter('Id of the function') })
const tags = ['Functions']

const listRoute = {
  query: t.Object(
    {
      ...wire.pageQuery,
      app_id: t.Optional(t.String({ description: 'Id of the app. Required.' })),
      name: wire.nameQuery,
    },
    { additionalProperties: true },
  ),
  detail: {
    tags,
    security,
    summary: 'List the functions of an app',
    description: 'Sorted by name and paginated. The list is empty for an unknown app.',
    responses: responses({ 200: json('FnList', 'A page of functions') }, 400),
  },
}

const createRoute = {
  query: t.Object(
    {
      id: t.Optional(
        t.String({ pattern: idForm.source, description: 'An id to keep, as `fnd import` does.' }),
      ),
    },
    { additionalProperties: true },
  ),
  body: wire.fnSchema,
  detail: {
    tags,
    security,
    summary: 'Create a function',
    description: 'The image is not checked until the first call.',
    responses: responses({ 200: json('Fn', 'The created function') }, 400, 404, 409, 413),
  },
}

const getRoute = {
  params,
  detail: {
    tags,
    security,
    summary: 'Get a function',
    description: 'The annotation `fnproject.io/fn/invokeEndpoint` is the URL that calls it.',
    responses: responses({ 200: json('Fn', 'The function') }, 404),
  },
}

const updateRoute = {
  params,
  body: wire.fnSchema,
  detail: {
    tags,
    security,
    summary: 'Update a function',
    description: 'Omitted or zero fields keep their value. The name, app and shape cannot change.',
    responses: responses({ 200: json('Fn', 'The updated function') }, 400, 404, 413),
  },
}

const deleteRoute = {
  params,
  detail: {
    tags,
    security,
    summary: 'Delete a function',
    description: 'Also deletes its triggers.',
    responses: responses(noContent, 404),
  },
}

export function fnsApi(deps: AdminDeps & EnvironmentDeps) {
  const { state, config } = deps

  const mustFind = (id: string): Fn => {
    const fn = state.fn(id)
    if (fn === undefined) throw new FndError('fn-not-found')
    return fn
  }

  return new Elysia()
    .get(
      '/v2/fns',
      ({ request }) => {
        const query = listQuery(request)
        if (!query.app_id) throw new FndError('fn-app-id-missing', { field: 'app_id' })
        const page = pageFrom(query)
        const name = query.name ? { name: query.name } : {}
        const fns = state.fns({ appId: query.app_id, ...name }, page)
        const base = publicBase(config, request)
        return jsonResponse(listBody(fns, page, fn => fnToWire(fn, base)))
      },
      listRoute,
    )
    .post(
      '/v2/fns',
      async ({ body, query, request }) => {
        const visit = deps.guard.visitOf(request)
        // The id may be that of a deleted function, whose calls and logs the new one would get.
        if (query.id && visit.app)
          throw visit.refuseOutside('the id of a function cannot be chosen')
        await fetchBundles(deps, [body])
        const stamp = { ...stampFrom(deps), ...(query.id && { id: query.id }) }
        const fn = newFn(body, stamp, defaultsFor(deps, body))
        const app = state.app(fn.appId)
        if (app === undefined) throw new FndError('app-not-found', { field: 'app_id' })
        checkFnStarts(deps, app, fn)
        const outcome = await visit.propose({ type: 'fn.create', fn: { ...fn, shape: app.shape } })
        return jsonResponse(fnToWire(fnOf(outcome), publicBase(config, request)))
      },
      createRoute,
    )
    .get(
      '/v2/fns/:fn_id',
      ({ params, request }) => {
        const fn = mustFind(idFrom(params.fn_id))
        return jsonResponse(fnToWire(fn, publicBase(config, request)))
      },
      getRoute,
    )
    .put(
      '/v2/fns/:fn_id',
      async ({ params, body, request }) => {
        const id = idFrom(params.fn_id)
        checkSameId(body, id, 'fn')
        const old = mustFind(id)
        const patch = fnPatch(body, old)
        if (patch.config !== undefined || patch.image !== undefined) {
          const config = { ...old.config, ...patch.config }
          const app = state.app(old.appId) ?? { config: {} }
          checkFnStarts(deps, app, { image: patch.image ?? old.image, config })
        }
        const atMs = deps.clock.nowMs()
        const outcome = await deps.guard
          .visitOf(request)
          .propose({ type: 'fn.update', id, atMs, patch })
        return jsonResponse(fnToWire(fnOf(outcome), undefined))
      },
      updateRoute,
    )
    .delete(
      '/v2/fns/:fn_id',
      async ({ params, request }) => {
        const { id } = mustFind(idFrom(params.fn_id))
        return deletedResponse(await deps.guard.visitOf(request).propose({ type: 'fn.delete', id }))
      },
      deleteRoute,
    )
}
