/** /v1/apps/:app/routes: each HTTP trigger with its function. */
import { Elysia } from 'elysia'
import { FndError } from '../../errors.ts'
import type { ObjectCommand } from '../../store/state/commands.ts'
import type { App } from '../../store/state/objects.ts'
import type { Dialect } from '../../store/state/settings.ts'
import type { State } from '../../store/state/state.ts'
import { stampFrom } from '../admin.ts'
import { jsonResponse } from '../objects/json.ts'
import { decodePath, pathOf } from '../url.ts'
import {
  bodyOf,
  cursorOf,
  dialectFor,
  findApp,
  mustApp,
  operation,
  pageOf,
  queryIn,
  unpaged,
  type V1Parts,
  v1Guard,
} from './admin.ts'
import { storedDialect, texts } from './dialect.ts'
import { type Route, routeToV1 } from './json.ts'
import { cleanPath } from './route-fields.ts'
import { creation, deletion, findRoute, routesOf, update } from './route-store.ts'
import { routeEnvelope } from './schemas.ts'
import { checkNewPath, checkRoute, checkSamePath, newV1App, refuseIf } from './validate.ts'

export function v1RoutesApi(parts: V1Parts) {
  const all = '/v1/apps/:app/routes'
  const one = `${all}/*`
  const body = routeEnvelope
  const query = ['image', 'cursor', 'per_page']
  return new Elysia()
    .use(v1Guard(parts))
    .get(
      '/v1/routes',
      ({ request }) => listAll(parts, request),
      operation('List the routes of all apps', { query: ['image'] }),
    )
    .get(all, ({ request }) => list(parts, request), operation('List routes', { query }))
    .post(all, ({ request }) => write(parts, request), operation('Create a route', { body }))
    .get(one, ({ request }) => show(parts, request), operation('Get a route'))
    .put(
      one,
      ({ request }) => write(parts, request),
      operation('Create or update a route', { body }),
    )
    .patch(one, ({ request }) => write(parts, request), operation('Update a route', { body }))
    .delete(one, ({ request }) => remove(parts, request), operation('Delete a route'))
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

function mustRoute(state: State, { appName, path }: Address): Route {
  const route = findRoute(state, mustApp(state, appName), path)
  if (route === undefined) throw new FndError('route-not-found')
  return route
}

function filtered(state: State, app: App, request: Request) {
  const { image } = queryIn(request)
  return routesOf(state, app).filter(({ fn }) => !image || fn.image === image)
}

/** Only IronFunctions has this list. */
function listAll({ state }: V1Parts, request: Request): Response {
  const found = state.apps({}, unpaged).flatMap(app => filtered(state, app, request))
  const routes = found.map(route => routeToV1(route, 'iron'))
  return jsonResponse({ message: texts.iron.routesListed, routes })
}

function list(parts: V1Parts, request: Request): Response {
  const app = findApp(parts.state, addressOf(request).appName)
  const dialect = dialectFor(parts, { request, stored: storedDialect(app) })
  if (app === undefined && dialect === 'fn') throw new FndError('app-not-found')
  const page = pageOf(request, dialect)
  const all = app === undefined ? [] : filtered(parts.state, app, request)
  const routes = all.filter(({ path }) => path > page.after).slice(0, page.limit)
  const paths = routes.map(({ path }) => path)
  return jsonResponse({
    message: texts[dialect].routesListed,
    ...cursorOf(paths, page, dialect),
    routes: routes.map(route => routeToV1(route, dialect)),
  })
}

/** The route that the URL names. IronFunctions says "Route not found" for an unknown app too. */
function addressed(parts: V1Parts, request: Request): Route {
  const address = addressOf(request)
  if (dialectFor(parts, { request }) === 'iron' && !findApp(parts.state, address.appName)) {
    throw new FndError('route-not-found')
  }
  return mustRoute(parts.state, address)
}

function show(parts: V1Parts, request: Request): Response {
  const route = addressed(parts, request)
  const stored = storedDialect(route.fn) ?? storedDialect(route.app)
  const dialect = dialectFor(parts, { request, stored })
  return jsonResponse({ message: 'Successfully loaded route', route: routeToV1(route, dialect) })
}

async function remove(parts: V1Parts, request: Request): Promise<Response> {
  await parts.fresh.linear()
  const outcome = await parts.state.propose(deletion(parts.state, addressed(parts, request)))
  if (!outcome.ok) throw new FndError('route-not-found')
  return jsonResponse({ message: 'Route deleted' })
}

const triesMax = 5

/** A conflict means that another request changed the app meanwhile, so the plan is made again. */
async function write(parts: V1Parts, request: Request): Promise<Response> {
  const body = routeEnvelope.open(await bodyOf(parts, request))
  const inUrl = addressOf(request)
  const address = request.method === 'POST' ? { ...inUrl, path: body.path ?? '' } : inUrl
  for (let tries = 1; ; tries++) {
    await parts.fresh.linear()
    const { commands, dialect, message } = planWrite(parts, request, address, body)
    const outcome = await parts.state.propose({ type: 'batch', commands })
    if (outcome.ok) {
      return jsonResponse({ message, route: routeToV1(mustRoute(parts.state, address), dialect) })
    }
    if (tries === triesMax) throw new FndError(outcome.code)
  }
}

function planWrite(
  parts: V1Parts,
  request: Request,
  { appName, path }: Address,
  body: ReturnType<typeof routeEnvelope.open>,
): { commands: ObjectCommand[]; dialect: Dialect; message: string } {
  const known = findApp(parts.state, appName)
  const old = findRoute(parts.state, known, path)
  const stored = storedDialect(old?.fn) ?? storedDialect(known)
  const dialect = dialectFor(parts, { request, body, stored })
  checkSamePath(body, path, dialect)
  if (request.method === 'PATCH' || (request.method === 'PUT' && old !== undefined)) {
    checkRoute(body, dialect, old?.fn)
    const commands = update(parts, addressed(parts, request), body, dialect)
    return { commands, dialect, message: 'Route successfully updated' }
  }
  checkNewPath(path, dialect)
  refuseIf(!body.image, 'Missing route Image')
  checkRoute(body, dialect)
  const app = known ?? newV1App({ name: appName }, dialect, stampFrom(parts))
  const commands = creation(parts, app, { ...body, path }, dialect)
  if (old !== undefined) throw new FndError('route-exists')
  if (known === undefined) commands.unshift({ type: 'app.create', app })
  return { commands, dialect, message: 'Route successfully created' }
}
