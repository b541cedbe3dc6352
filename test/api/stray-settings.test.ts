/** The API passes over unknown fields and annotations, unless they are meant to protect. */
import { expect, test } from 'bun:test'
import { apiOfFile } from './harness.ts'

const api = await apiOfFile()
const fn = { name: 'f', image: 'ada/f' }
const deploy = (fields: object) =>
  api.call('POST', '/fnd/v1/deploys', { app: 'a', ...fn, ...fields })
const { body } = await deploy({ has_trigger: true })

test.each([
  'FND.IO/private',
  'fnd/private',
  'fn.io/private',
  'fnd.io.private',
  'fnd-io/rate_limit',
])('the annotation %s is refused', async key => {
  const { status, text } = await deploy({ annotations: { [key]: true } })
  expect([status, text]).toEqual([400, expect.stringContaining('write fnd.io/')])
})

test("annotations and fields of one's own are accepted", async () => {
  const annotations = { private: true, 'fly.io/private': true, 'fnd/owner': 'ada' }
  expect((await deploy({ annotations, owner: 'ada', private: false })).status).toBe(200)
})

test.each<[string, string, object]>([
  ['POST', '/fnd/v1/deploys', { app: 'a', ...fn, private: true }],
  ['POST', '/fnd/v1/projects', { name: 'a', private: true, functions: [fn] }],
  ['POST', '/fnd/v1/projects', { name: 'b', functions: [{ ...fn, Private: true }] }],
  ['POST', '/v2/apps', { name: 'c', invoke_key: '0123456789abcdef' }],
  ['PUT', `/v2/fns/${body.fn.id}`, { rate_limit: '1/s' }],
  ['PUT', `/v2/triggers/${body.trigger.id}`, { methods: ['GET'] }],
  ['POST', '/v1/apps/a/routes', { route: { path: '/r', image: 'ada/f', jwtKey: 'k' } }],
])('a stray field is refused by request %#', async (method, path, fields) => {
  const { status, text } = await api.call(method, path, fields)
  expect([status, text]).toEqual([400, expect.stringContaining('would protect nothing')])
})
