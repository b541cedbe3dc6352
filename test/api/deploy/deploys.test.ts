import { afterEach, beforeEach, expect, test } from 'bun:test'
import { FndError } from '../../../src/base/errors.ts'
import { functionMemoryMbMax } from '../../../src/model/settings/sections/instance.ts'
import { commandVersion } from '../../../src/store/state/codec.ts'
import { type Harness, openApi } from '../harness.ts'

let api: Harness

// A cluster's command version never goes down again, so the tests cannot share a store.
beforeEach(async () => {
  api = await openApi()
})
afterEach(() => api[Symbol.asyncDispose]())

const image = 'example/hello:1'
const deploy = (fields: object) => api.call('POST', '/fnd/v1/deploys', { image, ...fields })

async function entriesOf(change: () => Promise<unknown>): Promise<number> {
  const index = async () =>
    Number((await api.call('GET', '/v2/apps')).headers.get('fnd-applied-index'))
  const before = await index()
  await change()
  return (await index()) - before
}

test('a deploy can be repeated, and an app gets every path below its own', async () => {
  const fields = { app: 'old', name: 'a', has_trigger: true, is_app: true }
  expect(await entriesOf(() => deploy(fields))).toBe(1)
  const { status, body } = await deploy(fields)
  expect([status, body.app.name, body.fn.name, body.trigger.source]).toEqual([
    200,
    'old',
    'a',
    '/a/*',
  ])
})

test('app, function and trigger are written atomically, in one log entry', async () => {
  await api.store.state.propose({ type: 'cluster.version', version: commandVersion })
  const fields = { app: 'shop', name: 'pay', has_trigger: true, source: '/pay' }
  // The second entry saves the release.
  expect(await entriesOf(() => deploy(fields))).toBe(2)
  const refusals = [
    [{ app: 'shop', name: 'b', has_trigger: true, source: '/pay' }, 409, 'source'],
    [{ app: 'shop', name: 'b', has_trigger: true, source: '/b/*/c' }, 400, 'source'],
    [{ app: 'shop', name: 'b', memory: 100_000 }, 400, 'memory'],
    [{ app: 'no app', name: 'b' }, 400, 'name'],
    [
      { app: 'shop', name: 'b', has_trigger: true, host: '10.0.0.1' },
      400,
      'annotations.fnd.io/host',
    ],
  ] as const
  for (const [given, status, field] of refusals) {
    let response = { status: 0, body: { field: '' } }
    expect(
      await entriesOf(async () => {
        response = await deploy(given)
      }),
    ).toBe(0)
    expect([response.status, response.body.field]).toEqual([status, field])
  }
})

test('concurrent deploys of one function all return the same objects', async () => {
  const answers = await Promise.all(
    Array.from({ length: 5 }, () => deploy({ app: 'busy', name: 'f', has_trigger: true })),
  )
  expect(answers.map(({ status }) => status)).toEqual([200, 200, 200, 200, 200])
  expect(new Set(answers.map(({ body }) => body.fn.id + body.trigger.id)).size).toBe(1)
})

test.each([
  ['service', ['offline', 'service']],
  ['online', ['offline', 'service', 'online']],
  ['offline', ['offline', 'online']],
])('an image that starts as "%s" is tried as %j', async (working, expected) => {
  const attempts: string[] = []
  await using own = await openApi({
    async tryStart(_, { annotations }) {
      const asFunction = annotations['fnd.io/network'] === '"none"' ? 'offline' : 'online'
      attempts.push('fnd.io/commands' in annotations ? 'service' : asFunction)
      if (attempts.at(-1) !== working) throw new FndError('init-failed')
      return { servesHttp: working === 'service', status: 200 }
    },
  })
  await own.store.state.propose({ type: 'cluster.version', version: commandVersion })
  const fn = { name: 'web', image }
  const { body } = await own.call('POST', '/fnd/v1/trials?app=a&detect=true', fn)
  expect([body.is_app, body.warning]).toEqual([working === 'service', undefined])
  expect(attempts).toEqual(expected)
})

test('an image with more memory than a function may have is tried as a service', async () => {
  await using own = await openApi({ tryStart: async () => ({ servesHttp: true, status: 200 }) })
  await own.store.state.propose({ type: 'cluster.version', version: commandVersion })
  const fn = { name: 'big', image, memory: functionMemoryMbMax + 1 }
  expect((await own.call('POST', '/fnd/v1/trials?app=a&detect=true', fn)).status).toBe(200)
  for (const isSingle of [true, false]) {
    const functions = [{ ...fn, detect: true }]
    const project = { name: `app-${isSingle}`, is_single: isSingle, check: true, functions }
    const { status, body } = await own.call('POST', '/fnd/v1/projects', project)
    expect([status, body.functions?.[0].trigger.source]).toEqual([200, '/big/*'])
    expect(body.functions[0].fn.annotations).toHaveProperty(['fnd.io/commands'])
  }
})

test('a single project finds its trigger by the path, and a project file by the name', async () => {
  await api.store.state.propose({ type: 'cluster.version', version: commandVersion })
  const send = (fields: object, isSingle: boolean) => {
    const functions = [{ name: 'f', image, ...fields }]
    return api.call('POST', '/fnd/v1/projects', { name: 'a', is_single: isSingle, functions })
  }
  const triggers = ['f', 'by-hand'].map(name => ({ name, source: `/${name}` }))
  await send({ triggers }, false)
  const { body } = await send({ source: '/by-hand' }, true)
  expect(body.functions[0].trigger).toMatchObject({ name: 'by-hand', source: '/by-hand' })
  expect(body.changes).toMatchObject([{ action: 'update', kind: 'function' }])
  const { items } = (await api.call('GET', '/fnd/v1/audit?action=fn.deploy')).body
  expect(items[0]).toMatchObject({ app: 'a', object: 'f', summary: '' })
  expect((await send({ source: '/by-hand' }, false)).body.code).toBe('trigger-source-exists')
})

test("a deploy's secrets share its log entry, and replace only deployed ones", async () => {
  await api.store.state.propose({ type: 'cluster.version', version: commandVersion })
  const send = (secrets: object) =>
    api.call('POST', '/fnd/v1/projects', {
      name: 'env',
      functions: [{ name: 'a', image, secrets }],
    })
  const first = { KEY: 'hush-1', 'discovery.type': '' }
  // The second entry saves the release.
  expect(await entriesOf(() => send(first))).toBe(2)
  expect(await entriesOf(() => send(first))).toBe(0)
  const { body, text } = await send({ ...first, KEY: 'hush-2' })
  expect(body.changes).toMatchObject([{ name: 'env/a', details: ['secret KEY changed'] }])
  expect(text).not.toContain('hush')
  const path = `/fnd/v1/fns/${body.functions[0].fn.id}/secrets`
  await api.call('PUT', path, { set: { BY_HAND: '1', 'discovery.type': 'single' } })
  await send({})
  expect((await api.call('GET', path)).body.items).toMatchObject([{ name: 'BY_HAND' }])
})
