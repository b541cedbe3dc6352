import { afterAll, beforeAll, expect, test } from 'bun:test'
import { commandVersion } from '../../../src/store/state/codec.ts'
import { type Harness, openApi } from '../harness.ts'

let api: Harness

beforeAll(async () => {
  api = await openApi()
})
afterAll(() => api[Symbol.asyncDispose]())

const image = 'example/hello:1'
const deploy = (fields: object) => api.call('POST', '/fnd/v1/deploys', { image, ...fields })

async function entriesOf(change: () => Promise<unknown>): Promise<number> {
  const index = async () =>
    Number((await api.call('GET', '/v2/apps')).headers.get('fnd-applied-index'))
  const before = await index()
  await change()
  return (await index()) - before
}

test('with older nodes in the cluster, a deploy is applied step by step', async () => {
  const fields = { app: 'old', name: 'a', has_trigger: true, is_app: true }
  expect(await entriesOf(() => deploy(fields))).toBe(3)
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
  expect(await entriesOf(() => deploy(fields))).toBe(1)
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
