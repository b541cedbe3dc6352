/** Routes whose images use the legacy formats, on the compiled binary and a real daemon. */

import { expect, test } from 'bun:test'
import type { RouteInput } from '../../../src/model/routing/v1-route.ts'
import { clientOf, iron, ok } from '../../compat/client.ts'
import { until } from '../../until.ts'
import { makeImages } from './images.ts'
import { sharedDockerNode } from './shared.ts'

const request = clientOf(() => fnd)

const { daemon, fnd } = await sharedDockerNode(
  docker => makeImages(docker, ['fn-default', 'fn-http', 'fn-json']),
  { FND_SPARE_WORKERS: '0' },
)

async function create(app: 'fn' | 'iron', route: RouteInput): Promise<void> {
  // A missing image would be pulled from a public registry.
  await daemon.docker.getImage(route.image ?? '').inspect()
  const response = await request(
    `POST /v1/apps/${app}/routes`,
    { route },
    app === 'iron' ? iron : {},
  )
  expect(response).toMatchObject({ status: 200 })
}

async function environment(path: string, headers: object) {
  const text: string = (await request(`GET ${path}`, undefined, headers)).body
  return Object.fromEntries(text.split('\n').map(line => line.split('=')))
}

test('IronFunctions, default: payload, environment and a failing exit', async () => {
  await create('iron', { path: '/echo', image: 'fn-default:1' })
  expect(await request('GET /r/iron/echo?payload=hi')).toEqual(ok('hi'))
  const path = '/u/:id/*rest'
  await create('iron', { path, image: 'fn-default:1', config: { mode: 'env' } })
  expect(await environment('/r/iron/u/7/a/b', { 'x-own': '1' })).toMatchObject({
    METHOD: 'GET',
    ROUTE: path,
    PARAM_ID: '7',
    PARAM_REST: '/a/b',
    HEADER_X_OWN: '1',
  })
  await create('iron', { path: '/exit', image: 'fn-default:1', config: { MODE: 'exit' } })
  expect(await request('GET /r/iron/exit')).toMatchObject({
    status: 500,
    body: { request_id: expect.any(String), error: { message: 'container exit code 3' } },
  })
})

test('Fn, default: a failing exit', async () => {
  await create('fn', { path: '/exit', image: 'fn-default:1', config: { MODE: 'exit' } })
  expect(await request('GET /r/fn/exit')).toEqual({
    status: 502,
    body: { error: { message: 'container exit code 3' } },
  })
})

test('IronFunctions, http: max_concurrency bounds the containers', async () => {
  await create('iron', { path: '/hot', image: 'fn-http:1', format: 'http' })
  const bodies = [...'abcdefgh']
  expect(await Promise.all(bodies.map(body => request('POST /r/iron/hot', body)))).toEqual(
    bodies.map(ok),
  )
  const { items } = await fnd.api('GET', `/v2/fns?name=hot&app_id=${await fnd.appId('iron')}`)
  expect((await fnd.describe(items[0].id)).instances).toHaveLength(1)
})

test("Fn, http: the function's status, and the route's limits on its container", async () => {
  await create('fn', {
    path: '/a/b',
    image: 'fn-http:1',
    format: 'http',
    cpus: '0.5',
    tmpfs_size: 2,
  })
  expect(await request('POST /r/fn/a/b', '', { 'x-do': 'status' })).toEqual({
    status: 418,
    body: 'pot',
  })
  expect(await environment('/r/fn/a/b', { 'x-do': 'env' })).toMatchObject({
    FN_PATH: '/a/b',
    FN_CPUS: '500m',
    FN_TMPSIZE: '2',
    FN_FORMAT: 'http',
  })
  const filters = { label: [`fnd.io/app-id=${await fnd.appId('fn')}`], ancestor: ['fn-http:1'] }
  const [listed] = await daemon.docker.listContainers({ filters })
  expect(await daemon.docker.getContainer(listed?.Id ?? '').inspect()).toMatchObject({
    Config: { User: '' },
    HostConfig: {
      ReadonlyRootfs: true,
      CpuQuota: 50_000,
      Tmpfs: { '/tmp': expect.stringContaining('size=2097152,') },
    },
  })
})

test("http: triggers get the function's status and headers, and /invoke its output", async () => {
  const settings = { format: 'http', network: 'none' }
  const { url, invokeUrl } = await fnd.create('tea', 'fn-http:1', { settings })
  const headers = { 'x-do': 'status' }
  const triggered = await fetch(url, { headers })
  expect(triggered.status).toBe(418)
  expect(triggered.headers.get('x-http')).toBe('yes')
  expect(triggered.headers.get('content-type')).toBe('text/plain')
  expect(await triggered.text()).toBe('pot')
  const invoke = (init: RequestInit) => fetch(invokeUrl, { method: 'POST', ...init })
  const invoked = await invoke({ headers })
  expect(invoked.status).toBe(200)
  expect(invoked.headers.get('fn-http-status')).toBe('418')
  expect(invoked.headers.get('x-http')).toBe('yes')
  const garbage = await invoke({ headers: { 'x-do': 'garbage' } })
  expect(garbage.status).toBe(502)
  expect(await garbage.json()).toEqual({
    message: 'invalid http response from function',
    code: 'function-response-invalid',
  })
  const echoed = await invoke({ body: 'and on' })
  expect(await echoed.text()).toBe('and on')
})

test('Fn, default and json', async () => {
  for (const format of ['default', 'json']) {
    await create('fn', { path: `/${format}`, image: `fn-${format}:1`, format })
    expect(await request(`PUT /r/fn/${format}`, 'hi')).toEqual(ok('hi'))
  }
})

test('Fn, cloudevent, with an image that returns each event', async () => {
  await create('fn', { path: '/event', image: 'fn-default:1', format: 'cloudevent' })
  const send = (body: unknown, type: string) =>
    request('POST /r/fn/event', body, { 'content-type': type })
  expect(await send({ a: 1 }, 'application/json')).toEqual(ok({ a: 1 }))
  expect(await send('hi', 'text/plain')).toEqual(ok('hi'))
  const event = { eventID: 'e', contentType: 'application/json', data: [1] }
  expect((await send(event, 'application/cloudevents+json')).body).toMatchObject({
    ...event,
    extensions: { deadline: expect.any(String), protocol: { type: 'http', method: 'POST' } },
  })
  expect((await send('[', 'application/cloudevents+json')).status).toBe(400)
})

test('/tasks gives each queued call to exactly one external worker', async () => {
  const none = { status: 202, body: null }
  await create('iron', {
    path: '/job',
    image: 'fn-default:1',
    type: 'async',
    config: { mode: 'sleep' },
  })
  const { items } = await fnd.api('GET', `/v2/fns?name=job&app_id=${await fnd.appId('iron')}`)
  await fnd.api('PUT', `/v2/fns/${items[0].id}`, { annotations: { 'fnd.io/max-running': 1 } })
  const running = (await request('POST /r/iron/job', 'first')).body.call_id
  expect(await request('GET /tasks')).toEqual(none)
  const id = (await request('GET /r/iron/job?payload=second')).body.call_id
  await until(async () =>
    Bun.deepMatch({ Queue: 1, Running: 1 }, (await request('GET /stats')).body),
  )
  const responses = await Promise.all([1, 2, 3].map(() => request('GET /tasks')))
  const tasks = responses.flatMap(({ body }) => body ?? [])
  expect(tasks).toMatchObject([
    {
      id,
      app_name: 'iron',
      path: '/job',
      image: 'fn-default:1',
      payload: 'second',
      env_vars: { MODE: 'sleep', METHOD: 'GET', ROUTE: '/job' },
    },
  ])
  const status = async () => (await request(`GET /v1/apps/iron/calls/${id}`)).body.call?.status
  expect(await status()).toBeUndefined()
  expect((await request('DELETE /tasks', { id: running })).status).toBe(404)
  expect((await request('DELETE /tasks', {})).status).toBe(400)
  expect(await request('DELETE /tasks', tasks[0])).toEqual({ status: 202, body: tasks[0] })
  expect(await status()).toBe('success')
  await fnd.api('DELETE', `/fnd/v1/calls/${running}`)
})
