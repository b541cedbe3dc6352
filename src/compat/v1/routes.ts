/** /v1/apps/:app/routes: each HTTP trigger with its function. */
import { stampFrom, type WithAdminRequest, withAdminRequest } from '../../api/admin.ts'
import type { RouteHandlers } from '../../api/handlers.ts'
import { jsonResponse } from '../../api/objects/json.ts'
import { FndError } from '../../base/errors.ts'
import { decodePath, pathOf } from '../../http/url.ts'
import type { App } from '../../model/objects.ts'
import { cleanPath } from '../../model/routing/v1-route.ts'
import type { Dialect } from '../../model/settings/settings.ts'
import type { ObjectCommand } from '../../store/state/commands.ts'
import type { Reads } from '../../store/state/state.ts'
import {
  cursorOf,
  dialectFor,
  dialectOfApp,
  findApp,
  mustApp,
  pageOf,
  queryIn,
  readV1Body,
  unpaged,
  type V1Deps,
} from './admin.ts'
import { storedDialect, texts } from './dialect.ts'
import { type Route, routeToV1 } from './json.ts'
import { findRoute, planCreate, planDelete, planUpdate, routesOf } from './route-store.ts'
import { routeEnvelope } from './schemas.ts'
import { checkNewPath, checkRoute, checkSamePath, newV1App, refuseIf } from './validate.ts'

export function v1RoutesApi(deps: V1Deps): RouteHandlers {
  return {
    'GET /v1/routes': ({ request }) => listAll(deps, request),
    'GET /v1/apps/:app/routes': ({ request }) => list(deps, request),
    'POST /v1/apps/:app/routes': ({ request }) => write(deps, request),
    'GET /v1/apps/:app/routes/*': ({ request }) => show(deps, request),
    'PUT /v1/apps/:app/routes/*': ({ request }) => write(deps, request),
    'PATCH /v1/apps/:app/routes/*': ({ request }) => write(deps, request),
    'DELETE /v1/apps/:app/routes/*': ({ request }) => remove(deps, request),
  }
}

interface Address {
  readonly appName: string
  readonly path: string
}

/** Clients send the path after one slash, after two, or percent-encoded as a whole. */
function addressOf(request: Request): Address {
  const [app = '', , ...rest] = pathOf(request.url).split('/').slice(3)
  const path = decodePath(`/${rest.join('/')}`)
  refuseIf(path === '', 'Path malformed')
  return { appName: decodePath(app), path: cleanPath(path) }
}

function mustRoute(state: Reads, { appName, path }: Address): Route {
  const route = findRoute(state, mustApp(state, appName), path)
  if (route === undefined) throw new FndError('route-not-found')
  return route
}

function filterRoutes(state: Reads, app: App, request: Request) {
  const { image } = queryIn(request)
  return routesOf(state, app).filter(({ fn }) => !image || fn.image === image)
}

/** Only IronFunctions has this list. */
function listAll({ state, guard }: V1Deps, request: Request) {
  const adminRequest = guard.adminRequestOf(request)
  const apps = state.apps({}, unpaged).filter(({ name }) => adminRequest.sees(name))
  const found = apps.flatMap(app => filterRoutes(state, app, request))
  const routes = found.map(route => routeToV1(route, 'iron'))
  return jsonResponse({ message: texts.iron.routesListed, routes })
}

function list(deps: V1Deps, request: Request) {
  const app = findApp(deps.state, addressOf(request).appName)
  const dialect = dialectFor(deps, { request, stored: storedDialect(app) })
  if (app === undefined && dialect === 'fn') throw new FndError('app-not-found')
  const page = pageOf(request, dialect)
  const all = app === undefined ? [] : filterRoutes(deps.state, app, request)
  const routes = all.filter(({ path }) => path > page.after).slice(0, page.limit)
  const paths = routes.map(({ path }) => path)
  return jsonResponse({
    message: texts[dialect].routesListed,
    ...cursorOf(paths, page, dialect),
    routes: routes.map(route => routeToV1(route, dialect)),
  })
}

/** The route that the URL names. IronFunctions says "Route not found" for an unknown app too. */
function findRequestedRoute(deps: V1Deps, request: Request): Route {
  const address = addressOf(request)
  if (dialectFor(deps, { request }) === 'iron' && !findApp(deps.state, address.appName)) {
    throw new FndError('route-not-found')
  }
  return mustRoute(deps.state, address)
}

function show(deps: V1Deps, request: Request) {
  const route = findRequestedRoute(deps, request)
  const stored = storedDialect(route.fn) ?? storedDialect(route.app)
  const dialect = dialectFor(deps, { request, stored })
  return jsonResponse({ message: 'Successfully loaded route', route: routeToV1(route, dialect) })
}

async function remove(deps: V1Deps, request: Request) {
  await deps.readBarrier.linearize()
  const outcome = await deps.guard
    .adminRequestOf(request)
    .propose(planDelete(deps.state, findRequestedRoute(deps, request)))
  if (!outcome.ok) throw new FndError('route-not-found')
  return jsonResponse({ message: 'Route deleted' })
}

const triesMax = 5

/** A conflict means that a concurrent request changed the app, so the write is planned again. */
async function write(deps: V1Deps, request: Request) {
  const body = routeEnvelope.open(await readV1Body(deps, request))
  const inUrl = addressOf(request)
  const address = request.method === 'POST' ? { ...inUrl, path: body.path ?? '' } : inUrl
  for (let tries = 1; ; tries++) {
    await deps.readBarrier.linearize()
    const { commands, dialect, message } = planWrite(
      withAdminRequest(deps, request),
      request,
      address,
      body,
    )
    const outcome = await deps.guard.adminRequestOf(request).propose({ type: 'batch', commands })
    if (outcome.ok) {
      return jsonResponse({ message, route: routeToV1(mustRoute(deps.state, address), dialect) })
    }
    if (tries === triesMax) throw new FndError(outcome.code)
  }
}

function planWrite(
  deps: WithAdminRequest<V1Deps>,
  request: Request,
  { appName, path }: Address,
  body: ReturnType<typeof routeEnvelope.open>,
): { commands: ObjectCommand[]; dialect: Dialect; message: string } {
  const known = findApp(deps.state, appName)
  const old = findRoute(deps.state, known, path)
  const stored = storedDialect(old?.fn) ?? dialectOfApp(deps.state, known)
  const dialect = dialectFor(deps, { request, body, stored })
  checkSamePath(body, path, dialect)
  if (request.method === 'PATCH' || (request.method === 'PUT' && old !== undefined)) {
    checkRoute(body, dialect, old?.fn)
    const commands = planUpdate(deps, findRequestedRoute(deps, request), body, dialect)
    return { commands, dialect, message: 'Route successfully updated' }
  }
  checkNewPath(path, dialect)
  refuseIf(!body.image, 'Missing route Image')
  checkRoute(body, dialect)
  const app = known ?? newV1App({ name: appName }, dialect, stampFrom(deps))
  const commands = planCreate(deps, app, { ...body, path }, dialect)
  if (old !== undefined) throw new FndError('route-exists')
  if (known === undefined) commands.unshift({ type: 'app.create', app })
  return { commands, dialect, message: 'Route successfully created' }
}
