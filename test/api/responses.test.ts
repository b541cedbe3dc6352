import { expect, test } from 'bun:test'
import { join } from 'node:path'
import type { RouteHandlers } from '../../src/api/handlers.ts'
import { jsonResponse } from '../../src/api/objects/json.ts'
import { checkResponse } from './responses.ts'

const node = { node_id: 2 }

test.each([
  [200, { ...node, extra: 1 }, '/extra: Unexpected property'],
  [200, {}, '/node_id: Expected required property'],
  [200, { node_id: '2' }, '/node_id: Expected number'],
  [202, node, 'the status is not declared'],
  [404, { message: 'no' }, '/code: Expected required property'],
])('the harnesses refuse a %d with %j', (status, body, problem) => {
  const response = Response.json(body, { status })
  expect(() =>
    checkResponse('POST', '/fnd/v1/nodes/approve', response, JSON.stringify(body)),
  ).toThrow(problem)
})

test('they find an undeclared field in the item of a list', () => {
  const body = { items: [{ name: 'KEY', updated_at: '', value: 'secret' }] }
  expect(() =>
    checkResponse('GET', '/fnd/v1/apps/1/secrets?a=b', Response.json(body), JSON.stringify(body)),
  ).toThrow('/items/0/value: Unexpected property')
})

test('a file fails if a plain fetch gets a response that breaks its definition', async () => {
  const child = Bun.spawn([process.execPath, 'test', './test/api/fixtures/wrong-response.js'], {
    cwd: join(import.meta.dir, '../..'),
    stderr: 'pipe',
  })
  expect(await child.stderr.text()).toContain('GET /v2/apps breaks its definition: /items')
  expect(await child.exited).toBe(1)
})

/** The compiler checks these. */
void ({
  // @ts-expect-error: a field has the wrong type
  'POST /fnd/v1/nodes/approve': () => jsonResponse({ node_id: '2' }),
  // @ts-expect-error: the body of the response is unknown
  'GET /fnd/v1/nodes': () => new Response(),
} satisfies RouteHandlers)
